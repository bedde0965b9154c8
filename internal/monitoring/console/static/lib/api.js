// What the page asks the server for. Requests go out on the connection of a login; see subjects.go
// for those that do.
import { parse, write } from "./json.js";
import { sentence } from "./text.js";

// codes are JetStream's errors that the page tells apart.
export const codes = { unavailable: 10008, noConsumer: 10014, noMessage: 10037, noStream: 10059, wrongSequence: 10071, offline: 10118, tooManyRequests: 10167 };

const refusals = {
  [codes.unavailable]: "JetStream is not available at present: the stream or the cluster has no leader.",
  [codes.noConsumer]: "The consumer does not exist.",
  [codes.noMessage]: "The message does not exist.",
  [codes.noStream]: "The stream does not exist.",
  [codes.offline]: "The stream is offline.",
};

// Failure has a sentence, the HTTP status, and JetStream's code if that has refused. The status is 0
// if this server has not answered.
export class Failure extends Error {
  constructor(status, text, code) {
    super(sentence(text));
    this.status = status;
    this.code = code;
    this.isGone = code === codes.noStream || code === codes.noConsumer;
  }
}

// refusal is the Failure for the error in an answer of the server.
export const refusal = ({ code: status, err_code: code, description }) => new Failure(status, refusals[code] ?? `The server refuses this: ${description}`, code);

// lacksField reports whether a server has refused a field that its release does not have;
// compat(0.10.0).
export const lacksField = (error, name) => Boolean(error?.code) && error.message.includes(`unknown field "${name}"`);

const noAnswer = () => new Failure(0, "This server does not answer. Open the console of another one.");

// request is fetch with a Failure for each way in which it can go wrong. read(answer) returns the
// result.
async function request(path, options, read) {
  let answer, text;
  try {
    answer = await fetch(path, options);
    // The probe of a server that is not healthy is an answer, too.
    if (answer.ok || (path.startsWith("../") && isJSON(answer))) return await read(answer);
    text = await answer.text();
  } catch (error) {
    throw error instanceof SyntaxError ? new Failure(502, "The answer is cut off, or does not come from Weir.") : noAnswer();
  }
  if (answer.status === 401 && path !== "api/login") whenLoggedOut();
  throw failureOf(answer, text);
}

const isJSON = (answer) => answer.headers.get("Content-Type")?.startsWith("application/json");

function failureOf(answer, text) {
  if (isJSON(answer)) {
    const { error, err_code: code } = parse(text);
    return code ? refusal({ code: answer.status, err_code: code, description: error }) : new Failure(answer.status, error);
  }
  if (answer.headers.get("Content-Type")?.startsWith("text/plain")) return new Failure(answer.status, text);
  if (answer.status === 413) return new Failure(413, "A proxy in front of the server refuses so large a request.");
  return new Failure(answer.status >= 500 ? 0 : answer.status, `A proxy in front of the server answers with the status ${answer.status}.`);
}

const send = (path, body) => request(path, body === undefined ? {} : { method: "POST", headers: { "Content-Type": "application/json" }, body: write(body) },
  async (answer) => parse(await answer.text()));

// The server shares an answer for a second. For longer than that after a change, the page asks for
// answers of its own, so that it shows what the change has done.
const freshTime = 1500;
let lastChange = 0;

const needsFresh = () => Date.now() - lastChange < freshTime || undefined;

// changing awaits a request that changes something. A failure is marked isUncertain if the server
// may have made the change all the same.
async function changing(sent) {
  try {
    return await sent;
  } catch (error) {
    if (error.status !== 0 && error.status !== 504 && error.code !== codes.unavailable) throw error;
    throw Object.assign(new Failure(error.status, `It is not known whether the change was made, so check before you repeat it. ${error.message}`, error.code), { isUncertain: true });
  } finally {
    lastChange = Date.now();
  }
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
  const { answers } = await send("api/ask", { login: login.login, subject, body, fresh: fresh ?? needsFresh() });
  return accepted(answers[0]);
}

function accepted(doc) {
  if (doc.error) throw refusal(doc.error);
  return doc;
}

// askAll makes a request that all servers answer, and returns [{ server, data }]. Servers that do
// not answer in time are noted as missing. So are those that refuse what others answer, as one of
// an older release may.
export async function askAll(login, subject, body) {
  const { answers, missing = [] } = await send("api/ask", { login: login.login, subject, body, all: true, fresh: needsFresh() });
  const refused = answers.filter((a) => !a.data);
  noteMissing(login, missing);
  if (refused.length > 0 && refused.length === answers.length) throw refusal(refused[0].error);
  noteMissing(login, refused.map((a) => a.server.name));
  return answers.filter((a) => a.data).sort((a, b) => a.server.name < b.server.name ? -1 : 1);
}

// noteMissing tells the survey that a login belongs to who has not answered; see survey.js.
export function noteMissing(login, names) {
  for (const name of names) login.missing.add(name);
}

// monitoring reads a document of this server that its port gives to everybody.
export const monitoring = (path) => send("../" + path);

// act makes a request that changes something, and returns the answer.
export const act = (login, subject, body) => changing(send("api/action", { login: login.login, subject, body }).then(({ answers }) => accepted(answers[0])));

// eventsAddress is where the events come from that the logins may see. It is one for all of them,
// as a browser opens few connections to a server.
export const eventsAddress = (logins) => `api/events?${new URLSearchParams(logins.map((l) => ["login", l.login]))}`;

// messages searches the messages of a stream; see messages.go.
export const messages = (login, search) => send("api/messages", { login: login.login, ...search });

// publish publishes { subject, header, data } and returns { replies }; see publish.go.
export const publish = (login, message) => changing(send("api/publish", { login: login.login, ...message }));

// keys lists a page of the keys of a bucket, or of the objects of a store; see keys.go.
export const keys = (login, wanted) => send("api/keys", { login: login.login, ...wanted });

// objectAddress is where an object is read, stored and deleted; see object.go.
export const objectAddress = (login, store, name) => `api/object?${new URLSearchParams({ login: login.login, store, name })}`;

// changeObject stores an object, a file, or deletes it.
export const changeObject = (method, address, file) => changing(request(address, { method, body: file }, () => {}));

// tryDownload fails if the server would not send a file.
export const tryDownload = (address) => request(address, {}, (answer) => answer.body?.cancel());

// payloadAddress is where the payload of a message can be saved from.
export const payloadAddress = (login, stream, seq) => `api/payload?${new URLSearchParams({ login: login.login, stream, seq })}`;
