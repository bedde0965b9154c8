// One cell of `bench queues`: node main.js SYSTEM PORT WORK NUMBER...
// It runs the work on an empty queue, and prints one figure. It ends with its input.
import { setTimeout as sleep } from "node:timers/promises";
import { type Job, systems } from "./systems.js";

const [system, port, name, ...numbers] = process.argv.slice(2);
const queue = await systems[system](Number(port));

/** How long rates are measured, and how long work runs before that, in milliseconds. */
const [length, warmUp] = [2000, 1000];

const newJob = (): Job => ({ added: performance.now(), text: "x".repeat(220) });
const times = (length: number, run: () => Promise<unknown>) =>
  Promise.all(Array.from({ length }, run));

let done = 0;
/** When the last job of a backlog has run. A short run must not count the time after it. */
let ended: number | undefined;

/** Returns how fast done grows in a second. It ends early when done reaches most. */
async function rate(most = Infinity): Promise<number> {
  const wait = async (time: number, count: number) => {
    const end = performance.now() + time;
    while (performance.now() < end && done < count) await sleep(10);
  };
  await wait(warmUp, most / 4);
  const [began, before] = [performance.now(), done];
  if (before > most / 2) throw new Error("the backlog is too short for this machine");
  await wait(length, most);
  return (1000 * (done - before)) / ((ended ?? performance.now()) - began);
}

async function fill(count: number, delay?: number): Promise<number> {
  const [began, batch] = [performance.now(), 500];
  for (let i = 0; i < count; i += batch)
    await queue.addMany(Array.from({ length: batch }, newJob), delay);
  return (1000 * count) / (performance.now() - began);
}

/** With keyed, each job has a new key. */
function add(clients: number, keyed = 0): Promise<number> {
  // A failure is not handled, and so ends the process.
  void times(clients, async () => {
    for (; ; done++) await queue.add(newJob(), keyed ? crypto.randomUUID() : undefined);
  });
  return rate();
}

async function run(workers: number, atOnce: number, backlog: number): Promise<number> {
  await fill(backlog);
  const count = () => {
    if (++done === backlog) ended = performance.now();
  };
  await times(workers, () => queue.work(atOnce, count));
  return rate(backlog);
}

/** Returns the median time from adding a job to its start on an idle worker, in milliseconds. */
async function start(count: number): Promise<number> {
  const waits: number[] = [];
  await queue.work(4, (job) => waits.push(performance.now() - job.added));
  for (let i = 1; i <= count; i++) {
    await queue.add(newJob());
    do await sleep(10);
    while (waits.length < i);
  }
  return waits.sort((a, b) => a - b)[count >> 1];
}

const works: Record<string, (...numbers: number[]) => Promise<number>> = { add, fill, run, start };
const figure = await works[name](...numbers.map(Number));
console.log(figure);
process.stdin.resume().on("end", () => process.exit(0));
