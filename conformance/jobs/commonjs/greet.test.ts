import { expect, test } from "@jest/globals";
import { tryJob } from "weir-jobs";
import { greet } from "./greet";

test("greets by name", async () => {
  expect(await tryJob(greet, "Ada")).toMatchObject({ end: "done", output: "Hello, Ada" });
});

test("gives up without a name", async () => {
  expect(await tryJob(greet, "")).toMatchObject({ end: "given_up" });
});
