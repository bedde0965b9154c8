// Every way to log in, what is refused, and what a user may not do. LOGINS has the keys, URL_* the
// servers.
import { credsAuthenticator, jwtAuthenticator, nkeyAuthenticator, usernamePasswordAuthenticator, wsconnect } from "@nats-io/nats-core";
import { connect } from "@nats-io/transport-node";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pause, step, take, until } from "./steps.mjs";

const file = (name) => join(process.env.LOGINS, name);
const read = (name) => readFileSync(file(name));
const url = (name) => process.env[`URL_${name.toUpperCase()}`];

// enter logs in and does a round trip.
const enter = (server, options = {}, by = connect) => async () => {
  const nc = await by({ servers: url(server), reconnect: false, timeout: 5000, ...options });
  const { auth_required, tls_required, tls_verify, tls_available } = nc.info;
  const answer = (await nc.request("$SYS.REQ.USER.INFO")).json();
  const { user, account, permissions } = answer.data;
  await nc.close();
  return { auth_required, tls_required, tls_verify, tls_available, user, account, permissions };
};

// What a user hears whose credentials expire meanwhile is the last step.
const expiring = await connect({ servers: url("operator"), authenticator: credsAuthenticator(read("expiring.creds")), reconnectTimeWait: 50 });
const expired = (async () => {
  const events = [];
  for await (const e of expiring.status()) {
    if (e.type !== "update") events.push(e.type === "error" ? e.error : e.type);
    // nats-server lets the client in once more, for what is left of the second.
    if (e.type === "reconnecting") break;
  }
  await expiring.closed();
  return events;
})();

await step("user and password", enter("users", { user: "app", pass: "secret" }));
await step("a hashed password", enter("users", { user: "hashed", pass: "secret" }));
await step("a wrong password", enter("users", { user: "app", pass: "wrong" }));
await step("no such user", enter("users", { user: "nobody", pass: "secret" }));
await step("no login", enter("users"));
await step("a token instead", enter("users", { token: "secret" }));
await step("an NKey", enter("users", { authenticator: nkeyAuthenticator(read("user.seed")) }));
await step("the second of two ways", enter("users", { authenticator: [nkeyAuthenticator(read("user.seed")), usernamePasswordAuthenticator("x", "y")] }));
await step("a user of WebSocket over TCP", enter("users", { user: "web", pass: "secret" }));
const web = (scheme, server) => ({ servers: `${scheme}://${process.env[`WEB_${server}`]}` });
await step("a user of WebSocket", enter("users", { ...web("ws", "USERS"), user: "web", pass: "secret" }, wsconnect));
await step("a wrong password over WebSocket", enter("users", { ...web("ws", "USERS"), user: "web", pass: "x" }, wsconnect));
await step("an NKey over WebSocket", enter("users", { ...web("ws", "USERS"), authenticator: nkeyAuthenticator(read("user.seed")) }, wsconnect));
await step("WebSocket with TLS", enter("wss", web("wss", "WSS"), wsconnect));
await step("a token", enter("token", { token: "a token" }));
await step("a wrong token", enter("token", { token: "another" }));

const ca = file("ca.pem"), certFile = file("app.pem"), keyFile = file("app.key");
await step("a certificate", enter("tls", { tls: { caFile: ca, certFile, keyFile } }));
await step("the certificate as text", enter("tls", { tls: { ca: `${read("ca.pem")}`, cert: `${read("app.pem")}`, key: `${read("app.key")}` } }));
await step("no certificate", () => enter("tls", { tls: { caFile: ca } })().catch((err) => err.constructor.name));
await step("no authority", enter("tls", { tls: { certFile, keyFile } }));
await step("no TLS", enter("tls", { tls: null }));
await step("a certificate that names the user", enter("map", { tls: { caFile: ca, certFile, keyFile } }));
await step("TLS first", enter("first", { tls: { caFile: ca, handshakeFirst: true } }));
await step("TLS that the server does not have", enter("users", { user: "app", pass: "secret", tls: { caFile: ca } }));

for (const name of ["user", "bearer", "expired", "limited", "stranger"]) {
  await step(`credentials: ${name}`, enter("operator", { authenticator: credsAuthenticator(read(`${name}.creds`)) }));
}
const jwtOf = (name) => `${read(`${name}.creds`)}`.split("\n")[1];
await step("a bearer without its key", enter("operator", { authenticator: jwtAuthenticator(jwtOf("bearer")) }));
await step("a user without its key", enter("operator", { authenticator: jwtAuthenticator(jwtOf("user")) }));
await step("no credentials", enter("operator"));

// told returns what a connection hears after an action.
const told = (server, options, action) => async () => {
  const nc = await connect({ servers: url(server), reconnect: false, ...options });
  const events = [];
  (async () => {
    for await (const e of nc.status()) events.push(e.type === "error" ? [e.error, e.error.operation, e.error.subject, e.error.queue] : e.type);
  })();
  const result = await Promise.resolve(action(nc)).catch((err) => err);
  if (!nc.isClosed()) await nc.flush().catch(() => {});
  await pause(50);
  const closed = nc.isClosed() && await nc.closed();
  await nc.close();
  return { result, events, closed };
};
const limited = { user: "limited", pass: "secret" };
await step("publish without permission", told("users", limited, (nc) => nc.publish("closed.a")));
await step("publish to what is denied", told("users", limited, (nc) => nc.publish("open.not")));
await step("request without permission", told("users", limited, (nc) => nc.request("closed.a")));
await step("subscribe without permission", told("users", limited, async (nc) => take(nc.subscribe("closed.a"), 1)));
await step("subscribe to more than is allowed", told("users", limited, async (nc) => take(nc.subscribe(">"), 1)));
await step("subscribe in a queue group without permission", told("users", limited, async (nc) => take(nc.subscribe("closed.a", { queue: "q" }), 1)));
await step("answer once without permission", async () => {
  const service = await connect({ servers: url("users"), ...limited }), nc = await connect({ servers: url("users"), user: "app", pass: "secret", inboxPrefix: "OTHER" });
  service.subscribe("open.service", { callback: (_err, m) => { m.respond("1"); m.respond("2"); } });
  await service.flush();
  const answers = await take(await nc.requestMany("open.service", "", { strategy: "timer", maxWait: 300 }), 9, (m) => m.string());
  await service.close();
  await nc.close();
  return answers;
});
const signed = { authenticator: credsAuthenticator(read("limited.creds")) };
await step("more subscriptions than the user may have", told("operator", signed, async (nc) => {
  for (let i = 0; i < 4; i++) nc.subscribe(`open.${i}`);
  await nc.flush();
}));
await step("more payload than the user may send", told("operator", signed, (nc) => nc.publish("open.a", "x".repeat(11))));
await step("more subscriptions than the server allows", told("limits", {}, async (nc) => {
  for (let i = 0; i < 5; i++) nc.subscribe(`a.${i}`);
  await nc.flush();
}));
await step("more connections than the server allows", async () => {
  // The client does not handle the failure of its CONNECT if the server has closed by then.
  process.on("unhandledRejection", (err) => {
    if (err.code !== "EPIPE" && err.code !== "ECONNRESET") throw err;
  });
  const all = [];
  // Those of earlier steps count until the server has noticed their end.
  await until(async () => {
    const nc = await connect({ servers: url("limits"), reconnect: false }).catch(() => null);
    return nc && all.push(nc) === 2;
  });
  // Why it is refused may be lost when the server closes the connection.
  const refused = await connect({ servers: url("limits"), reconnect: false }).then(() => false, () => true);
  for (const nc of all) await nc.close();
  return { refused };
});
await step("credentials that expire", () => expired);
process.exit(0);
