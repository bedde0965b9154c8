// Servers: their state, their links and what they were like in the last hour.
import { monitoring } from "../lib/api.js";
import { milliseconds } from "../lib/text.js";
import { everywhere, systemLogin } from "./ask.js";
import { wasReplaced } from "./problems.js";

// servers lists the servers, each with its varz and health. Without a user of the system account
// there is only the one that serves this page. offline are those that are known and do not take
// part: { name, since } in milliseconds since 1970. since is undefined for a server that only does
// not answer.
export async function servers(session) {
  const login = systemLogin(session);
  if (!login) {
    const [varz, health] = await Promise.all([monitoring("varz"), monitoring("healthz")]);
    return summary([{ name: varz.server_name, id: varz.server_id, varz, health }], []);
  }
  const [varz, health] = await Promise.all([everywhere(login, "VARZ"), everywhere(login, "HEALTHZ")]);
  const healthOf = new Map(health.map((a) => [a.server.id, a.data]));
  const list = varz.map(({ server, data }) => ({ name: server.name, id: server.id, varz: data, health: healthOf.get(server.id) }));
  return summary(list, [...login.missing]);
}

// needed leaves out the offline servers that the cluster has replaced. No restart waits for them.
export const needed = (all) => ({ ...all, offline: all.offline.filter((s) => !wasReplaced(s.name)) });

// clientsOf counts the clients of a server without logins of the console.
export const clientsOf = (varz) => varz.connections - (varz.console_connections ?? 0);

// links lists the servers that one is connected to, each with the sums of its connections.
export async function links(session, server) {
  const login = systemLogin(session);
  const routes = login ? (await everywhere(login, "ROUTEZ")).find((a) => a.server.id === server.id)?.data.routes ?? [] : (await monitoring("routez")).routes;
  const all = new Map();
  for (const r of routes) {
    const link = all.get(r.remote_id) ?? { id: r.remote_id, name: r.remote_name, connections: 0, roundTrip: 0, pending: 0, sent: 0, received: 0 };
    link.connections++;
    link.roundTrip = Math.max(link.roundTrip, milliseconds(r.rtt));
    link.pending += Number(r.pending_size);
    link.sent += Number(r.out_bytes);
    link.received += Number(r.in_bytes);
    all.set(r.remote_id, link);
  }
  return [...all.values()];
}

// onlyCopies counts the streams of each server, by its name, that have no replica elsewhere.
export async function onlyCopies(session) {
  const answers = await everywhere(systemLogin(session), "JSZ", {});
  return new Map(answers.filter((a) => !a.data.disabled).map(({ server, data }) => [server.name, data.streams - data.ha_assets]));
}

// histories are what the servers remember of the last hour: [{ id, series }], where series(name) is
// the series of a number of /varz.
export async function histories(session) {
  const login = systemLogin(session);
  const all = login ? (await everywhere(login, "HISTORYZ")).map((a) => a.data) : [await monitoring("historyz")];
  return all.map(({ server_id: id, at, values }) => ({ id, series: (name) => at.map((t, i) => ({ at: t, value: values[name][i] })) }));
}

function summary(list, missing) {
  const here = new Set(list.map((s) => s.name));
  const offline = new Map(missing.filter((name) => !here.has(name)).map((name) => [name, undefined]));
  const metas = list.map((s) => s.varz.jetstream?.meta).filter(Boolean);
  for (const peer of metas.flatMap((m) => m.replicas ?? [])) {
    if (peer.offline && !here.has(peer.name)) offline.set(peer.name, Date.now() - Number(peer.active) / 1e6);
  }
  return {
    list, offline: [...offline].map(([name, since]) => ({ name, since })),
    meta: metas.find((m) => m.leader) ?? metas[0],
  };
}
