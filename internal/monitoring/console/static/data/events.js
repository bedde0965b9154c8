// What happened in the last hour, as the servers remember it, and the rows that it makes.
import { write } from "../lib/json.js";
import { fromAll } from "./ask.js";

// events lists { subject, event, at, key }.
export async function events(session) {
  const answers = await fromAll(session, "EVENTZ", {});
  return answers.flatMap((a) => a.data.events ?? []).map(({ time, account, subject, event }) => happened(subject, { account, ...event }, Date.parse(time)));
}

let unnamed = 0;

// happened describes an event; at is in milliseconds since 1970. Any client may publish one, so it
// need not be a document with an id.
export const happened = (subject, event, at) => ({ subject, event, at, key: `${subject} ${typeof event?.id === "string" ? event.id : ++unnamed}` });

// wasDeleted tells the advisory of a message that its stream has deleted from that of a message
// that a client has terminated. Both have the same type.
export const wasDeleted = (event) => event?.reason === "Unacknowledged message was deleted";

// likeness is what events have in common that are shown as one row: those about the messages of a
// consumer, and the connections of a program. It is undefined for events that have rows of their
// own.
function likeness({ subject, event }) {
  if (/^\$JS\.EVENT\.ADVISORY\.CONSUMER\.(MSG_NAKED|MSG_TERMINATED|MAX_DELIVERIES)\./.test(subject)) return write([subject, event?.account, wasDeleted(event)]);
  if (/^\$SYS\.ACCOUNT\.[^.]+\.(DIS)?CONNECT$/.test(subject)) return write([subject, event?.client?.name, event?.client?.user, event?.client?.host, event?.reason]);
  return undefined;
}

// sameTime is how long after each other several servers may tell of one event.
const sameTime = 60000;
// A log keeps mostRows rows, and each row the keys of its last mostKeys events, which is more than
// the servers remember of a kind.
const mostRows = 1000;
const mostKeys = 1000;

// EventLog gathers events. Adding one takes the same short time however many there are.
export class EventLog {
  #rows = new Map(); // by likeness, or by key
  #sorted = [];
  #made = 0;

  // add adds an event, unless the log has it: several logins may hear of one, and the servers
  // remember it, too.
  add(e) {
    const like = likeness(e);
    let name = like ?? e.key, row = this.#rows.get(name);
    // An event of a server has the same key each time that it happens.
    while (!like && row && Math.abs(row.at - e.at) >= sameTime) row = this.#rows.get(name += "+");
    if (row?.keys.has(e.key)) return;
    row ??= { row: ++this.#made, keys: new Set(), times: 0, first: e.at, at: -Infinity };
    row.keys.add(e.key);
    if (row.keys.size > mostKeys) row.keys.delete(row.keys.values().next().value);
    row.times++;
    row.first = Math.min(row.first, e.at);
    if (e.at >= row.at) Object.assign(row, e, { text: write(e.event).toLowerCase() });
    this.#rows.set(name, row);
    this.#sorted = undefined;
    if (this.#rows.size > 2 * mostRows) this.rows(); // a hidden page is not drawn
  }

  // rows lists { subject, event, at, first, times, text }, the newest first. It is the same array
  // until an event is added.
  rows() {
    if (this.#sorted) return this.#sorted;
    const kept = [...this.#rows].sort(([, a], [, b]) => b.at - a.at).slice(0, mostRows);
    this.#rows = new Map(kept);
    this.#sorted = kept.map(([, row]) => row);
    return this.#sorted;
  }
}
