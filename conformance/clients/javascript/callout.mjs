// A client outlasts a restart of the server, after which the auth callout service comes late.
import { connect } from "@nats-io/transport-node";
import { once } from "node:events";
import { step } from "./steps.mjs";

const nc = await connect({ servers: process.argv[2], user: "app", pass: "secret", maxReconnectAttempts: -1, reconnectTimeWait: 100 });
const outcome = (async () => {
  for await (const e of nc.status()) if (e.type === "reconnect") return "reconnected";
  return await nc.closed();
})();
console.log("please restart all");
await once(process.stdin, "data");
await step("the service comes late", () => outcome);
process.exit(0);
