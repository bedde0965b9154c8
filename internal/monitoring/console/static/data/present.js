// Streams and consumers as they are at this moment, for dialogs that change them.
import { ask, lacksField } from "../lib/api.js";
import { survey } from "../lib/survey.js";
import { healthOf, missingReplicas } from "./replicas.js";
import { listedStream } from "./streams.js";

// presentStream returns the info of a stream. It fails if the stream has no leader, because its
// numbers would be zero or old, and names the servers that it lacks.
export async function presentStream(session, login, name, request) {
  let info;
  try {
    info = await ask(login, `$JS.API.STREAM.INFO.${name}`, request, { fresh: true });
  } catch (error) {
    const listed = await survey(session, (s) => listedStream(s, login.account, name)).catch(() => ({}));
    throw whyStopped(listed.found) ?? error;
  }
  const stopped = whyStopped(info);
  if (stopped) throw stopped;
  return info;
}

function whyStopped(stream) {
  if (!stream || ["healthy", "degraded"].includes(healthOf(stream))) return undefined;
  const servers = missingReplicas(stream).map((r) => r.name);
  return new Error(`The stream has no leader${servers.length > 0 ? `, because ${servers.join(" and ")} ${servers.length === 1 ? "is" : "are"} offline` : ""}.`);
}

// countMessages counts those of a stream that a selection matches; see api.MessageSelection.
export async function countMessages(session, login, name, match) {
  const { matches } = await presentStream(session, login, name, { match }).catch((error) => {
    if (lacksField(error, "match")) return {};
    throw error;
  });
  if (matches === undefined) throw new Error("The stream's server runs an older release, which cannot count a part of its messages.");
  return Number(matches);
}

// isPending reports whether a consumer has delivered a message, and has neither finished it nor
// given it up.
export async function isPending(login, { stream, name }, seq) {
  const { messages } = await ask(login, `$JS.API.CONSUMER.PENDING.${stream}.${name}`, { from_seq: seq, limit: 1 }, { fresh: true });
  return messages.some((m) => m.seq === seq && m.state !== "given_up");
}

export const presentConsumer = (login, { stream, name }) => ask(login, `$JS.API.CONSUMER.INFO.${stream}.${name}`, undefined, { fresh: true });
