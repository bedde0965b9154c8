// The entry "weir-jobs/node". Only it needs the client's transport for Node.js, so that a program
// with another transport can still load the rest.
import type { NatsConnection } from "@nats-io/nats-core";
import { connect as connectOnce, type NodeConnectionOptions } from "@nats-io/transport-node";
import { checkOptions, type OptionTypes } from "./options.js";

const settings: NodeConnectionOptions = {
  maxReconnectAttempts: -1,
  ignoreAuthErrorAbort: true,
  pingInterval: 4000, // so the client leaves a silent server within 12 seconds
  timeout: 2000, // because it may then dial that server again
};

// The client checks the values of its options, and would ignore other names.
const names = `authenticator debug ignoreAuthErrorAbort ignoreClusterUpdates inboxPrefix maxPingOut
  maxReconnectAttempts name noAsyncTraces noEcho noRandomize pass pedantic pingInterval port
  reconnect reconnectDelayHandler reconnectJitter reconnectJitterTLS reconnectTimeWait
  reconnectToServer resolve servers timeout tls token user verbose waitOnFirstConnect`.split(/\s+/);
const types = Object.fromEntries(names.map((name) => [name, "anything"]));

/**
 * Connects as the stock client does, with the settings that jobs need: the connection leaves a
 * silent server within 20 seconds, and never stops reconnecting. The options override those.
 *
 * While no server can be reached, it logs why and waits, unless waitOnFirstConnect is false.
 * It fails at once for other errors, such as a wrong password.
 */
export async function connect(options: NodeConnectionOptions = {}): Promise<NatsConnection> {
  checkOptions(options, types as OptionTypes<NodeConnectionOptions>);
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  // The client's own wait would go on in silence after any error.
  const all = { ...settings, ...Object.fromEntries(given), waitOnFirstConnect: false };
  for (let logged: string | undefined; ;) {
    try {
      return await connectOnce({ ...all }); // it changes its options
    } catch (error) {
      if (options.waitOnFirstConnect === false || !isUnreachable(error as Failure)) throw error;
      const { message } = error as Failure;
      if (message !== logged) console.error(`jobs: waiting for a server: ${message}`);
      logged = message;
    }
    await new Promise((resume) => setTimeout(resume, 1000));
  }
}

type Failure = Error & { code?: string; syscall?: string; cause?: Failure };

function isUnreachable(error: Failure): boolean {
  const { name, code, syscall = "", cause } = error;
  if (cause) return isUnreachable(cause);
  const isOfClient = name === "TimeoutError" || name === "ConnectionError";
  const isOfSocket = ["connect", "getaddrinfo", "read", "write"].includes(syscall);
  // Node.js gives a code, and no system call, if it has tried several addresses of a name.
  const isOfAll = name === "AggregateError" && Boolean(code);
  return isOfClient || isOfSocket || isOfAll;
}
