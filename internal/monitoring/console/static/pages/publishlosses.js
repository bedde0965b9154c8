// What a publish destroys; see lib/loss.js. It follows Stream.publish and Stream.fire of the package
// state/stream. These are the ways in which a message deletes something:
//
//   its subject    It ends a schedule there, and pushes out a message at max_msgs_per_subject.
//   its room       A full stream discards its oldest messages.
//   its headers    A rollup or a schedule replaces messages. Others end a schedule, acknowledge a
//                  delivery, delete a key, or commit a batch.
//   its runs       Each message that a schedule adds has a subject, needs room, and may be a rollup.
//   other streams  One takes the message when it is republished. Mirrors and sources apply rollups.
import { ask } from "../lib/api.js";
import { plural } from "../lib/text.js";
import { transformed } from "../lib/transform.js";
import { getJob, jobName } from "../data/jobs.js";
import { declaredName, workers } from "../data/names.js";
import { presentStream } from "../data/present.js";
import { scheduleOn } from "../data/schedules.js";

// mostOverhead is more than a stream stores with a message beside its subject, headers and payload.
const mostOverhead = 64;

const loss = (text, amount = 1) => ({ amount, text });

// lossOfPublish takes a message: { subject, headers, size }. size includes its subject and headers.
export async function lossOfPublish(session, login, { subject, headers, size }) {
  // A stream takes the names as they are written, and the first value that is not empty.
  const header = (name) => headers[name]?.find(Boolean);
  const losses = (await lossesOnSubject({ session, login, header, size }, subject, [])).filter(Boolean);
  return losses.length > 0 ? { amount: losses.reduce((sum, l) => sum + l.amount, 0), text: [...new Set(losses.map((l) => l.text))] } : undefined;
}

// lossesOnSubject lists those of the stream that takes a subject. passed has the streams that have
// republished the message.
async function lossesOnSubject(message, published, passed) {
  const { session, login, header } = message;
  const [name] = (await ask(login, "$JS.API.STREAM.NAMES", { subject: published })).streams ?? [];
  if (!name || passed.includes(name)) return [];
  const { config, state } = await presentStream(session, login, name), stream = { session, login, name, config, state };
  const isSchedule = Boolean(header("Nats-Schedule") && config.allow_msg_schedules);
  const rollup = config.allow_rollup_hdrs ? header("Nats-Rollup")?.toLowerCase() : undefined;
  const own = await storing(stream, published, {
    lead: "This", rollup: isSchedule ? "sub" : rollup, isRefusedAtLimit: config.discard_new_per_subject,
    deletes: (messages) => isSchedule ? `A schedule replaces its subject, so this deletes ${messages}.` : `With Nats-Rollup, this deletes ${messages}.`,
  });
  const target = isSchedule && header("Nats-Schedule-Target");
  const stored = target ? [own, await running(stream, target, header)] : [own];
  const losses = [...stored.flatMap((s) => s.losses), lossOfRoom(stream, stored, message.size), ...lossesOfHeaders(name, own.subject, header)];
  if (stored.some((s) => s.rollup)) losses.push(...await lossesOfCopies(stream));
  for (const s of stored) {
    const carried = s === own ? header : (key) => key === "Nats-Rollup" ? s.rollup : undefined;
    losses.push(...await lossesOfRepublish({ ...message, header: carried }, stream, s.subject, passed));
  }
  return losses;
}

// storing returns { subject, rollup, replaced, losses } for one message that a stream stores. subject
// is undefined if it is not known, and replaced counts the messages that surely make room.
async function storing(stream, published, { lead, rollup, deletes, isRefusedAtLimit }) {
  const { session, login, name, config, state } = stream, { subject } = transformed(published, config.subject_transform);
  const limit = isRefusedAtLimit ? 0 : Math.max(0, Number(config.max_msgs_per_subject ?? 0));
  const result = (replaced, ...losses) => ({ subject, rollup, replaced, losses });
  const rollsUp = (n) => n > 0 && loss(deletes(`${plural(n, "message")} of ${name}`), n);
  if (rollup === "all") {
    const all = Number(state.messages);
    return result(all, rollsUp(all), all > 0 && config.allow_msg_schedules && loss(`That ends all schedules of ${name}.`, 0));
  }
  if (!rollup && limit === 0 && !config.allow_msg_schedules) return result(0);
  if (!subject) return result(0, state.messages > 0 && loss(`${name} changes the subject ${published}, so it is not known which of its messages this replaces.`));
  const { subjects = {} } = (await presentStream(session, login, name, { subjects_filter: subject })).state;
  const onSubject = Number(Object.values(subjects)[0] ?? 0);
  const ended = onSubject > 0 && config.allow_msg_schedules && await scheduleInWords(stream, subject);
  const ends = ended && loss(`${lead} ends ${ended}, because a new message on its subject takes its place.`);
  if (rollup) return result(onSubject, rollsUp(onSubject), ends);
  if (limit === 0 || onSubject < limit) return result(0, ends);
  const over = onSubject - limit + 1, which = over > 1 ? `the oldest ${plural(over, "message")}` : `the ${onSubject === 1 ? "only" : "oldest"} message`;
  return result(over, loss(`${lead} replaces ${which} on ${subject} for good, because ${name} keeps ${plural(limit, "message")} of each subject.`, over), ends);
}

// running is storing for the message that a schedule adds.
async function running(stream, target, header) {
  const { name, config } = stream, rollup = header("Nats-Schedule-Rollup") === "sub" ? "sub" : undefined;
  const run = await storing(stream, target, {
    lead: "A run of this schedule", rollup, isRefusedAtLimit: config.discard_new_per_subject && config.retention === "workqueue",
    deletes: (messages) => `With Nats-Schedule-Rollup, its first run deletes ${messages}.`,
  });
  // The target may get its messages only after this look.
  if (rollup) run.losses.push(loss(`Each run deletes all messages that ${name} has on ${run.subject ?? "its target"} by then.`));
  return run;
}

// scheduleInWords names the schedule on a subject, or returns undefined if there is none.
async function scheduleInWords({ login, name }, subject) {
  const schedule = await scheduleOn(login, name, subject);
  if (!schedule) return undefined;
  const queue = declaredName(name), pattern = schedule.header["Nats-Schedule"];
  // A user who may not read jobs gets the schedule's subject.
  const job = queue && await getJob(login, { stream: name, name: workers }, { seq: schedule.seq }).catch(() => undefined);
  if (!job) return `the schedule “${pattern}” on ${subject}`;
  const what = job.repeat ? `repeat ${job.repeat.name || subject}` : `delayed job ${jobName(job)}`;
  return `the ${what}${job.tenant ? ` of the tenant ${job.tenant}` : ""} in the queue ${queue}`;
}

function lossOfRoom({ name, config, state }, stored, size) {
  const kept = Number(state.messages) - stored.reduce((sum, s) => sum + s.replaced, 0);
  const hasNoPlace = config.max_msgs > 0 && kept + stored.length > config.max_msgs;
  const hasNoRoom = config.max_bytes > 0 && Number(state.bytes) + stored.length * (size + mostOverhead) > config.max_bytes;
  const evicts = (hasNoPlace || hasNoRoom) && config.discard === "old" && kept > 0;
  return evicts && loss(`${name} is full, so it deletes its oldest messages to make room${config.allow_msg_schedules ? ", also schedules that are not due yet" : ""}.`);
}

function lossesOfHeaders(stream, subject, header) {
  const ended = header("Nats-Schedule-Next") === "purge" && header("Nats-Scheduler");
  const deletesKey = stream.startsWith("KV_") && (["DEL", "PURGE"].includes(header("KV-Operation")) || header("Nats-Marker-Reason"));
  const commitsOthers = header("Nats-Batch-Commit") && header("Nats-Batch-Sequence") !== "1";
  return [
    ended && loss(`This deletes the schedule on ${ended}, if there is one.`),
    header("Weir-Ack") && loss("With Weir-Ack, this acknowledges a delivery. Its consumer does not deliver that message again, and a work queue or a stream with interest retention deletes it."),
    deletesKey && loss(`This deletes the key ${subject?.split(".").slice(2).join(".") ?? "of its subject"} of the bucket ${stream.slice("KV_".length)}.`),
    commitsOthers && loss("This commits a batch. It is not known what the earlier messages of that batch replace."),
  ];
}

function lossesOfRepublish(message, { name, config }, stored, passed) {
  if (!config.republish) return [];
  const { isMatch, subject } = stored ? transformed(stored, config.republish) : { isMatch: true };
  if (!isMatch) return [];
  if (!subject) return [loss(`${name} republishes on a subject that only its server computes. It is not known what a stream there deletes.`)];
  return lossesOnSubject(message, subject, [...passed, name]);
}

// lossesOfCopies names the streams that apply a stream's rollups, because they copy it or its copies.
async function lossesOfCopies({ login, name }) {
  const all = [];
  try {
    for (let isDone = false; !isDone;) {
      const { streams, total } = await ask(login, "$JS.API.STREAM.LIST", { offset: all.length });
      all.push(...streams ?? []);
      isDone = !streams?.length || all.length >= total;
    }
  } catch {
    return [loss(`The streams cannot be listed, so it is not known whether copies of ${name} lose messages, too.`)];
  }
  const origins = new Set([name]), copies = new Set();
  for (const origin of origins) {
    for (const copy of all.filter(({ config }) => [config.mirror, ...config.sources ?? []].some((from) => from?.name === origin))) {
      origins.add(copy.config.name);
      copies.add(copy);
    }
  }
  return [...copies].filter(({ config, state }) => config.allow_rollup_hdrs && state.messages > 0).map(({ config, state }) =>
    loss(`${config.name} copies ${name} and allows rollups, so it loses up to ${plural(state.messages, "message")}, too.`, Number(state.messages)));
}
