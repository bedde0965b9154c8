import type { Msg, NatsConnection, Status, Subscription } from "@nats-io/nats-core";

// This bounds the open requests of a queue. More would only wait in buffers, until they time
// out and are sent again.
const maxOpen = 256;
// A request counts once more for each time that it has this many bytes.
const sizePerPlace = 8 << 10;
// It also counts for its largest answer. That keeps all answers within 16 MB, and so below what a
// server buffers before it ends the connection.
const answerPerPlace = 64 << 10;

interface Waiting {
  places: number;
  resume: () => void;
  next?: Waiting;
}

/** The connection has changed since a request was sent. */
export class LostError extends Error {
  override message = "the client has reconnected";
}

/** Gets the job's sequence in a message, or 0. */
export type Listener = (seq: number) => void;

/**
 * What all objects of one queue on one connection share. Each queue has its own, so that one
 * without a leader holds up no other.
 */
export class Link {
  private static readonly all = new WeakMap<NatsConnection, Map<string, Link>>();
  /** When the last answer came. */
  answered = 0;
  /** A server has answered, if only that it is busy. */
  isHeard = false;
  /** Of the requests that wait for their answers. */
  bytes = 0;
  private free = maxOpen;
  private first?: Waiting;
  private last?: Waiting;
  private readonly watchers = new Set<(status?: Status) => void>();
  private readonly listeners = new Map<string, { sub: Subscription; tell: Set<Listener> }>();

  private constructor(private readonly nc: NatsConnection) {
    void this.follow();
  }

  static of(nc: NatsConnection, queue: string): Link {
    const links = Link.all.get(nc) ?? new Map<string, Link>();
    const link = links.get(queue) ?? new Link(nc);
    Link.all.set(nc, links.set(queue, link));
    return link;
  }

  static placesFor(data: Uint8Array, answerSize = 0): number {
    const places = 1 + Math.floor(data.length / sizePerPlace + answerSize / answerPerPlace);
    return Math.min(places, maxOpen);
  }

  /** Takes places for a request. It returns a promise if the request has to wait for them. */
  take(places: number): Promise<void> | undefined {
    if (!this.first && this.free >= places) {
      this.free -= places;
      return undefined;
    }
    return new Promise((resume) => {
      const waiting = { places, resume };
      if (this.first && this.last) this.last.next = waiting;
      else this.first = waiting;
      this.last = waiting;
    });
  }

  release(places: number): void {
    this.free += places;
    for (; this.first && this.free >= this.first.places; this.first = this.first.next) {
      this.free -= this.first.places;
      this.first.resume();
    }
  }

  /** Tells of each status of the connection, and of its end without one. It returns its stop. */
  watch(tell: (status?: Status) => void): () => void {
    this.watchers.add(tell);
    return () => this.watchers.delete(tell);
  }

  /** Fails at a reconnect, after which no answer can come, and the request can be repeated. */
  untilReconnect(answer: Promise<Msg>): Promise<Msg> {
    return new Promise((succeed, fail) => {
      const stop = this.watch((status) => status?.type === "reconnect" && fail(new LostError()));
      answer.then(
        (m) => {
          stop();
          succeed(m);
        },
        (error: unknown) => {
          stop();
          fail(error);
        },
      );
    });
  }

  private async follow(): Promise<void> {
    for await (const status of this.nc.status()) {
      if (status.type === "staleConnection") socketOf(this.nc)?.destroy?.();
      this.watchers.forEach((tell) => tell(status));
    }
    this.watchers.forEach((tell) => tell());
  }

  /**
   * Tells of each message on a subject, and returns its stop. Listeners share one subscription, so
   * that the server sends each advisory once.
   */
  listen(subject: string, listener: Listener): () => void {
    let shared = this.listeners.get(subject);
    if (!shared || shared.sub.isClosed()) {
      const tell = new Set<Listener>();
      const callback = (error: Error | null, m: Msg) => {
        const seq = error ? 0 : seqOf(m);
        tell.forEach((listener) => listener(seq));
      };
      shared = { sub: this.nc.subscribe(subject, { callback }), tell };
      this.listeners.set(subject, shared);
    }
    const { sub, tell } = shared;
    tell.add(listener);
    return () => {
      if (!tell.delete(listener) || tell.size > 0) return;
      if (this.listeners.get(subject)?.sub === sub) this.listeners.delete(subject);
      if (!this.nc.isClosed()) sub.unsubscribe();
    };
  }
}

/**
 * The client closes its socket only after the last write. If the server is silent and the socket is
 * full, that takes the kernel 15 minutes. No public call cuts it short, or counts all bytes.
 */
export function socketOf(nc: NatsConnection) {
  type Socket = { destroy?: () => void; bytesRead?: number; _handle?: { writeQueueSize?: number } };
  return (nc as { protocol?: { transport?: { socket?: Socket } } }).protocol?.transport?.socket;
}

function seqOf(m: Msg): number {
  try {
    return m.json<{ stream_seq: number }>().stream_seq;
  } catch {
    return 0;
  }
}
