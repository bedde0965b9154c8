// Clients that are connected, and those that were.
import { fromAll } from "./ask.js";

// clients lists the first clients of an order, or those that are gone, without logins of the
// console. account is optional.
export async function clients(session, gone, sort, account) {
  // Servers know no rates. The clients that publish most are among those that were active last.
  const order = sort === "rate" ? "last" : sort;
  const answers = await fromAll(session, "CONNZ", { auth: true, acc: account, sort: order, state: gone ? 1 : 0, limit: 500 });
  const all = answers.flatMap((a) => a.data.connections.map((c) => ({ ...c, server: a.server.name, serverID: a.server.id, now: Date.parse(a.data.now) })));
  const list = all.filter((c) => !c.console);
  return {
    total: answers.reduce((n, a) => n + a.data.total, 0) - (all.length - list.length),
    list: list.sort((a, b) => clientOrders[order](a) - clientOrders[order](b)),
  };
}

// withRates adds how many messages a second each client has published since an earlier list, or
// since it connected if that was later. Other clients that the earlier list lacks have no rate.
export function withRates(list, before = []) {
  const id = (c) => `${c.serverID} ${c.cid}`;
  const earlier = new Map(before.map((c) => [id(c), c])), asked = new Map(before.map((c) => [c.serverID, c.now]));
  return list.map((c) => {
    const start = Date.parse(c.start), isNew = start >= asked.get(c.serverID);
    const from = earlier.get(id(c)) ?? (isNew ? { in_msgs: 0, now: start } : undefined);
    return from && c.now > from.now ? { ...c, rate: (c.in_msgs - from.in_msgs) * 1000 / (c.now - from.now) } : c;
  });
}

const clientOrders = {
  last: (c) => -Date.parse(c.last_activity),
  pending: (c) => -c.pending_bytes, msgs_from: (c) => -c.in_msgs, msgs_to: (c) => -c.out_msgs,
  idle: (c) => Date.parse(c.last_activity), start: (c) => Date.parse(c.start), stop: (c) => -Date.parse(c.stop),
};
