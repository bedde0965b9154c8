// Trends: the last hour of the busiest streams and of the consumers that lag most.
import { fromAll } from "./ask.js";

const key = (...names) => JSON.stringify(names);

// trends returns { stream(account, name), consumer(account, stream, name), slowest }. The first two
// are series: messages stored a second, and unprocessed messages; undefined for what the servers do
// not remember. slowest lists { account, stream, name, series } of consumers, the largest first.
// All series have the same times, and no value where nobody knows it. A user who may not ask gets
// empty ones, with known: false.
export async function trends(session, options = {}) {
  const answers = (await fromAll(session, "TRENDZ", options).catch(() => [])).map((a) => a.data);
  const times = answers.reduce((longest, { at }) => at.length > longest.length ? at : longest, []);
  const streams = new Map(), consumers = new Map();
  for (const { at, streams: led, consumers: run } of answers) {
    add(streams, times, at, led, (t) => key(t.account, t.stream));
    add(consumers, times, at, run, (t) => key(t.account, t.stream, t.name));
  }
  return {
    known: answers.length > 0,
    stream: (account, name) => streams.get(key(account, name))?.series,
    consumer: (account, stream, name) => consumers.get(key(account, stream, name))?.series,
    slowest: largest(consumers),
  };
}

// add puts what a server knows into the series. One server at a time leads a stream or runs a
// consumer. Around a change two may have a value for a time, of which the larger one counts.
function add(all, times, at, list, keyOf) {
  for (const t of list) {
    const known = all.get(keyOf(t)) ?? { ...t, series: times.map((time) => ({ at: time })) };
    all.set(keyOf(t), known);
    const first = at.length - t.values.length, elsewhere = new Set(t.elsewhere);
    let i = 0;
    t.values.forEach((value, k) => {
      const time = at[first + k];
      while (i + 1 < times.length && times[i + 1] - time <= time - times[i]) i++;
      if (!elsewhere.has(k)) known.series[i].value = Math.max(value, known.series[i].value ?? 0);
    });
  }
}

// sum adds up series. It has no value where one of them has none yet; one that has ended counts as
// 0.
export function sum(list) {
  const ends = list.map((s) => s.findLastIndex((p) => p.value !== undefined));
  return (list[0] ?? []).map(({ at }, i) => {
    const values = list.map((s, k) => i > ends[k] ? 0 : s[i].value);
    return { at, value: values.includes(undefined) ? undefined : values.reduce((n, v) => n + v, 0) };
  });
}

// recent is how many of the newest points say how large something is.
const recent = 3;

// largest leaves out consumers that no server runs any more.
function largest(all) {
  const size = (t) => t.series.slice(-recent).reduce((n, p) => n + (p.value ?? 0), 0);
  return [...all.values()].filter((t) => t.series.slice(-recent).some((p) => p.value !== undefined)).sort((a, b) => size(b) - size(a));
}

// newest is the present value. Servers measure one after the other, so the last one may lack.
export const newest = (series) => series?.at(-1)?.value ?? series?.at(-2)?.value;
