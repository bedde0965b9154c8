// The entry "weir-jobs/node". Only it needs the client's transport for Node.js, so that a program
// with another transport can still load the rest.
import type { NatsConnection } from "@nats-io/nats-core";
import { connect as connectOnce, type NodeConnectionOptions } from "@nats-io/transport-node";
import { socketOf } from "./link.js";
import { checkOptions, type OptionTypes } from "./options.js";

const settings: NodeConnectionOptions = {
  maxReconnectAttempts: -1,
  ignoreAuthErrorAbort: true,
  timeout: 4000, // because the client may dial a silent server again
};

// A server counts as silent after this many looks, a second apart, without a sign of life.
const silentLooks = 10;
const looksPerPing = 3;

// The client checks the values of its options, and would ignore other names.
const names = `authenticator debug ignoreAuthErrorAbort ignoreClusterUpdates inboxPrefix maxPingOut
  maxReconnectAttempts name noAsyncTraces noEcho noRandomize pass pedantic pingInterval port
  reconnect reconnectDelayHandler reconnectJitter reconnectJitterTLS reconnectTimeWait
  reconnectToServer resolve servers timeout tls token user verbose waitOnFirstConnect`.split(/\s+/);
const types = Object.fromEntries(names.map((name) => [name, "anything"]));

/**
 * Connects as the stock client does, with the settings that jobs need: the connection leaves a
 * silent server within 20 seconds, and never stops reconnecting. Options can change the latter.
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
      return watched(await connectOnce({ ...all })); // it changes its options
    } catch (error) {
      if (options.waitOnFirstConnect === false || !isUnreachable(error as Failure)) throw error;
      const { message } = error as Failure;
      if (message !== logged) console.error(`jobs: waiting for a server: ${message}`);
      logged = message;
    }
    await new Promise((resume) => setTimeout(resume, 1000));
  }
}

/**
 * Makes a connection leave a silent server. The client's own count of pings would run out on a thin
 * line, where their answers wait behind deliveries.
 */
function watched(nc: NatsConnection): NatsConnection {
  let quiet = 0;
  let last = "";
  let unsent = 0;
  const timer = setInterval(() => {
    const socket = socketOf(nc);
    const signs = `${nc.info?.server_id} ${nc.info?.client_id} ${socket?.bytesRead}`;
    const left = socket?._handle?.writeQueueSize ?? 0;
    const takesBytes = left < unsent; // the ping waits behind them
    quiet = signs === last && !takesBytes ? quiet + 1 : 0;
    last = signs;
    unsent = left;
    if (quiet === looksPerPing) nc.flush().catch(() => undefined); // only its bytes count
    if (quiet === silentLooks) socket?.destroy?.();
  }, 1000);
  void nc.closed().then(() => clearInterval(timer));
  return nc;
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
