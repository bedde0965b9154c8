import type { TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  type Msg,
  type MsgHdrs,
  type NatsConnection,
  type RequestOptions,
  TimeoutError,
} from "@nats-io/nats-core";

export interface Sent {
  subject: string;
  data: string;
  reply?: string;
  headers?: MsgHdrs;
}

function messageOf({ subject, data, reply, headers }: Sent): Msg {
  const readers = { string: () => data, json: () => JSON.parse(data) };
  return { subject, reply, headers, data: Buffer.from(data), ...readers } as unknown as Msg;
}

/** Has as much of a connection as the library uses, in a test whose time is virtual. */
export class FakeConnection {
  /** All requests and other messages of the library. */
  readonly sent: Sent[] = [];
  private readonly callbacks = new Map<string, (error: null, m: Msg) => void>();

  /** A request times out if answer returns nothing. */
  constructor(
    private readonly t: TestContext,
    private readonly answer: (request: Sent) => object | Promise<object> | undefined,
  ) {
    t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"], now: Date.UTC(2030, 0) });
    t.mock.method(performance, "now", () => Date.now());
  }

  get nc(): NatsConnection {
    return this as unknown as NatsConnection;
  }

  /** Lets time pass until a promise has ended, and returns the milliseconds. */
  async timeOf(promise: Promise<unknown>): Promise<number> {
    const began = Date.now();
    const ended = promise.then(() => true);
    while (!(await Promise.race([ended, setImmediate(false)]))) {
      if (Date.now() - began > 600_000) throw new Error("the call does not end");
      this.t.mock.timers.tick(100);
    }
    return Date.now() - began;
  }

  deliver(inbox: string, m: Sent): void {
    this.callbacks.get(inbox)?.(null, messageOf(m));
  }

  async request(subject: string, bytes: Uint8Array, { timeout }: RequestOptions): Promise<Msg> {
    const data = Buffer.from(bytes).toString();
    this.sent.push({ subject, data });
    const late = new Promise<undefined>((resume) => setTimeout(() => resume(undefined), timeout));
    const answer = await Promise.race([this.answer({ subject, data }) ?? late, late]);
    if (answer) return messageOf({ subject, data: JSON.stringify(answer) });
    throw new TimeoutError();
  }

  publish(subject: string, data: string | Uint8Array, options?: { reply: string }): void {
    this.sent.push({ subject, data: Buffer.from(data).toString(), reply: options?.reply });
  }

  subscribe(subject: string, { callback }: { callback: (error: null, m: Msg) => void }) {
    this.callbacks.set(subject, callback);
    const unsubscribe = () => void this.callbacks.delete(subject);
    return { getSubject: () => subject, unsubscribe, drain: async () => unsubscribe() };
  }

  /** The status never changes. */
  status = () => ({ [Symbol.asyncIterator]: () => ({ next: () => new Promise(() => undefined) }) });
  flush = () => Promise.resolve();
  isClosed = () => false;
  isDraining = () => false;
}
