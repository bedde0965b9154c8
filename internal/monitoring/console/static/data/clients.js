// Clients that are connected, and those that were.
import { fromAll } from "./ask.js";

// clients lists the first clients of an order, or those that are gone, without logins of the
// console. account is optional.
export async function clients(session, gone, sort, account) {
  const answers = await fromAll(session, "CONNZ", { auth: true, acc: account, sort, state: gone ? 1 : 0, limit: 500 });
  const all = answers.flatMap((a) => a.data.connections.map((c) => ({ ...c, server: a.server.name, serverID: a.server.id })));
  const list = all.filter((c) => !c.console);
  return {
    total: answers.reduce((n, a) => n + a.data.total, 0) - (all.length - list.length),
    list: list.sort((a, b) => clientOrders[sort](a) - clientOrders[sort](b)),
  };
}

const clientOrders = {
  pending: (c) => -c.pending_bytes, msgs_from: (c) => -c.in_msgs, msgs_to: (c) => -c.out_msgs,
  idle: (c) => Date.parse(c.last_activity), start: (c) => Date.parse(c.start), stop: (c) => -Date.parse(c.stop),
};
