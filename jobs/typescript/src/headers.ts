/** The headers in which the server stores a job's options, and those of requests. */
export const names = {
  id: "Weir-Job-Id",
  attempts: "Weir-Job-Attempts",
  priority: "Weir-Job-Priority",
  track: "Weir-Job-Track",
  group: "Weir-Job-Group", // TENANT.GROUP
  added: "Weir-Job-Added", // of a job that has entered the queue later
  children: "Weir-Job-Children",
  followUp: "Weir-Job-Follow-Up",
  ack: "Weir-Ack",
  layout: "Weir-Job-Layout",
  result: "Weir-Job-Result",
  msgId: "Nats-Msg-Id",
  tenantId: "Weir-Msg-Id", // msgId of a job that comes from a stream with tenants
} as const;

/** The headers of a message that was received. A missing one is "". */
export interface HeaderReader {
  get(name: string): string;
  keys(): string[];
}

export function readerOf(entries: Iterable<[string, string]>): HeaderReader {
  const all = new Map(entries);
  return { get: (name) => all.get(name) ?? "", keys: () => [...all.keys()] };
}

export const noHeaders = readerOf([]);

const isReserved = (name: string) => /^(nats|weir)-/i.test(name);

/** Returns the headers of a message that are neither the server's nor the library's. */
export function usersHeaders(header: HeaderReader): Record<string, string> {
  const own = header.keys().filter((name) => !isReserved(name));
  return Object.fromEntries(own.sort().map((name) => [name, header.get(name)]));
}
