// What the page asks the server for. Requests go out on the connection of a login; see subjects.go
// for those that do.
import { parse, write } from "./json.js";

export class Failure extends Error {
  constructor(status, text) {
    super(text);
    this.status = status;
  }
}

async function send(path, body) {
  let answer;
  try {
    answer = await fetch(path, body === undefined ? {} : {
      method: "POST", headers: { "Content-Type": "application/json" }, body: write(body),
    });
  } catch {
    throw new Failure(0, "This server does not answer. Open the console of another one.");
  }
  const text = await answer.text();
  let doc;
  try {
    doc = parse(text);
  } catch {
    throw new Failure(answer.status, text || answer.statusText);
  }
  if (answer.status === 401 && path !== "api/login") whenLoggedOut();
  // The probe of a server that is not healthy is an answer, too.
  if (!answer.ok && !path.startsWith("../")) throw new Failure(answer.status, doc.error);
  return doc;
}

let whenLoggedOut = () => {};
export const onLoggedOut = (f) => { whenLoggedOut = f; };

// whoIs is a text that changes whenever a login of a session begins or ends.
export const whoIs = ({ logins }) => logins.map((l) => l.login).join();

export const session = () => send("api/session");
export const login = (credentials) => send("api/login", credentials);
export const logout = (id) => send("api/logout", { login: id });

// leaveWithPage tells the server when the browser closes the page, so that its logins end soon, and
// that other pages are still open.
export function leaveWithPage() {
  addEventListener("pagehide", () => navigator.sendBeacon("api/page?closed"));
  setInterval(() => send("api/page", {}).catch(() => {}), keepTime);
}

// keepTime is well below the time for which a server waits for a page (leaveTime).
const keepTime = 30000;

// ask makes a request that one server answers. An error in the answer is thrown. Without fresh, the
// answer may be a second old.
export async function ask(login, subject, body, { fresh } = {}) {
  const { answers } = await send("api/ask", { login: login.login, subject, body, fresh });
  const doc = answers[0];
  if (doc.error) throw new Failure(doc.error.code, doc.error.description);
  return doc;
}

// askAll makes a request that all servers answer, and returns [{ server, data }]. Servers that do
// not answer in time are noted as missing. So are those that refuse what others answer, as one of
// an older release may.
export async function askAll(login, subject, body) {
  const { answers, missing = [] } = await send("api/ask", { login: login.login, subject, body, all: true });
  const refusals = answers.filter((a) => !a.data);
  noteMissing(login, missing);
  if (refusals.length > 0 && refusals.length === answers.length) throw new Failure(refusals[0].error.code, refusals[0].error.description);
  noteMissing(login, refusals.map((a) => a.server.name));
  return answers.filter((a) => a.data).sort((a, b) => a.server.name < b.server.name ? -1 : 1);
}

// noteMissing tells the survey that a login belongs to who has not answered; see survey.js.
export function noteMissing(login, names) {
  for (const name of names) login.missing.add(name);
}

// monitoring reads a document of this server that its port gives to everybody.
export const monitoring = (path) => send("../" + path);

// act makes a request that changes something, and returns the answer.
export async function act(login, subject, body) {
  const { answers } = await send("api/action", { login: login.login, subject, body });
  if (answers[0].error) throw new Failure(answers[0].error.code, answers[0].error.description);
  return answers[0];
}

// eventsAddress is where the events come from that the logins may see. It is one for all of them,
// as a browser opens few connections to a server.
export const eventsAddress = (logins) => `api/events?${new URLSearchParams(logins.map((l) => ["login", l.login]))}`;

// messages searches the messages of a stream; see messages.go.
export const messages = (login, search) => send("api/messages", { login: login.login, ...search });

// publish publishes { subject, header, data } and returns { replies }; see publish.go.
export const publish = (login, message) => send("api/publish", { login: login.login, ...message });

// keys lists a page of the keys of a bucket, or of the objects of a store; see keys.go.
export const keys = (login, wanted) => send("api/keys", { login: login.login, ...wanted });

// objectAddress is where an object is read, stored and deleted; see object.go.
export const objectAddress = (login, store, name) => `api/object?${new URLSearchParams({ login: login.login, store, name })}`;

// changeObject stores an object, a file, or deletes it.
export async function changeObject(method, address, file) {
  const answer = await fetch(address, { method, body: file });
  if (answer.status === 401) whenLoggedOut();
  if (!answer.ok) throw new Failure(answer.status, await answer.text());
}

// payloadAddress is where the payload of a message can be saved from.
export const payloadAddress = (login, stream, seq) => `api/payload?${new URLSearchParams({ login: login.login, stream, seq })}`;
