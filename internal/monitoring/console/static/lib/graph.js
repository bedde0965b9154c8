// Graphs of numbers over time: small ones for lists and cards, large ones with axes. A series is [{
// at, value }], with times in milliseconds since 1970. Where a value is undefined, there is a gap.
import { html, useRef, useState } from "./html.js";
import { useChoice } from "./address.js";
import { Nothing, Waiting } from "./parts.js";
import { clockTime, count } from "./text.js";

const isKnown = (p) => p.value !== undefined;

// parts are the pieces of a series between its gaps. A new leader measures after a sample or two,
// which is no gap.
function parts(series) {
  const all = [];
  let last = -Infinity;
  series.forEach((p, i) => {
    if (!isKnown(p)) return;
    if (i - last > 3) all.push([]);
    all.at(-1).push(p);
    last = i;
  });
  return all;
}

// paths draws a series into a box: its line, and the area under it.
function paths(series, begin, end, top, width, height) {
  const x = (p) => (width * (p.at - begin) / (end - begin || 1)).toFixed(1);
  const drawn = parts(series).map((part) => ({ part, line: part.map((p) => `${x(p)},${(height - 1 - (height - 2) * p.value / top).toFixed(1)}`).join("L") }));
  return { line: drawn.map(({ line }) => "M" + line).join(""), under: drawn.map(({ part, line }) => `M${x(part[0])},${height}L${line}L${x(part.at(-1))},${height}Z`).join("") };
}

const highest = (series) => series.reduce((most, p) => isKnown(p) ? Math.max(most, p.value) : most, 0);

// Spark is a small graph. Its numbers stand beside it.
export function Spark({ of, width = 96, height = 22 }) {
  if (!of || of.filter(isKnown).length < 2) return null;
  const { line, under } = paths(of, of[0].at, of.at(-1).at, highest(of) || 1, width, height);
  return html`<svg class="graph spark" width=${width} height=${height} viewBox="0 0 ${width} ${height}" preserveAspectRatio="none" aria-hidden="true">
    <path class="under" d=${under} /><path class="line" d=${line} /></svg>`;
}

const ranges = [{ name: "5m", title: "5 min", ms: 300000 }, { name: "15m", title: "15 min", ms: 900000 }, { name: "1h", title: "1 h", ms: 3600000 }];

// Range chooses how far the large graphs of a page reach back.
export function Range() {
  const [chosen, set] = useChoice("range", "1h");
  return html`<span class="range" role="group" aria-label="Range of the graphs">${ranges.map(({ name, title }) =>
    html`<button type="button" value=${name} aria-pressed=${name === chosen} onClick=${() => set(name)}>${title}</button>`)}</span>`;
}

// useRange returns a function that cuts a series to the chosen range.
export function useRange() {
  const [chosen] = useChoice("range");
  const { ms } = ranges.find((r) => r.name === chosen) ?? ranges.at(-1);
  return (series) => series.filter((p) => p.at >= series.at(-1).at - ms);
}

// Trend is the Chart of a survey of trends. Its children say what it means if there is no series.
export function Trend({ live, children, ...chart }) {
  if (!live.data) return html`<${Waiting} live=${live} />`;
  if (chart.series.some((s) => s.of)) return html`<${Chart} ...${chart} />`;
  return html`<${Nothing} missing=${live.missing}>${live.data.known ? children : "The servers give this user no graphs."}<//>`;
}

const colours = ["", "second", "third"];

// useColours gives each series a colour that stays while the page is open, whatever their order.
function useColours(names) {
  const taken = useRef([]).current;
  for (const [i, name] of taken.entries()) {
    if (!names.includes(name)) taken[i] = undefined;
  }
  for (const name of names) {
    if (!taken.includes(name)) taken[colours.findIndex((_, i) => taken[i] === undefined)] = name;
  }
  return names.map((name) => colours[taken.indexOf(name)]);
}

// Chart is a large graph of up to three series: [{ name, of }]. It shows the values under the
// pointer, and says in words how they are; show writes a number.
export function Chart({ title, series, show = count, ticks = valueTicks }) {
  const [pointed, setPointed] = useState();
  const inRange = useRange();
  const drawn = series.map((s) => ({ ...s, of: inRange(s.of) })).filter((s) => s.of.filter(isKnown).length > 1).slice(0, colours.length);
  const colour = useColours(drawn.map((s) => s.name));
  if (drawn.length === 0) return html`<p class="soft">There is a graph once the servers have measured for 20 seconds.</p>`;
  const begin = Math.min(...drawn.map((s) => s.of[0].at)), end = Math.max(...drawn.map((s) => s.of.at(-1).at));
  const most = Math.max(...drawn.map((s) => highest(s.of))), values = ticks(most), top = values.at(-1);
  const y = (value) => 149 - 148 * value / top, times = timeTicks(begin, end);
  const at = begin + (pointed ?? 1) * (end - begin);
  const seconds = times.some((t) => t % 60000 !== 0);
  const said = (value) => value === undefined ? "unknown" : show(value);
  const point = (e) => {
    const box = e.currentTarget.getBoundingClientRect();
    setPointed(Math.min(1, Math.max(0, (e.clientX - box.left) / box.width)));
  };
  return html`<figure class="chart graph" aria-label=${title}>
    <div class="plot" onPointerMove=${point} onPointerLeave=${() => setPointed(undefined)}>
      <svg viewBox="0 0 600 150" preserveAspectRatio="none" aria-hidden="true">
        ${values.map((v) => html`<line class="grid" x1="0" x2="600" y1=${y(v)} y2=${y(v)} />`)}
        ${drawn.map((s, i) => {
          const { line, under } = paths(s.of, begin, end, top, 600, 150);
          return html`${drawn.length === 1 && !colour[i] && html`<path class="under" d=${under} />`}<path class="line ${colour[i]}" d=${line} />`;
        })}</svg>
      ${values.map((v) => html`<span class="value" style=${{ top: `${y(v) - 7}px` }}>${show(v)}</span>`)}
      ${pointed !== undefined && html`<span class="pointer" style=${{ left: `${100 * pointed}%` }}></span>`}
    </div>
    <div class="ticks" aria-hidden="true">${times.map((t) => html`<span style=${{ left: `${100 * (t - begin) / (end - begin)}%` }}>${clockTime(t, seconds)}</span>`)}</div>
    <figcaption>${clockTime(at, true)}: ${drawn.map((s, i) => html`${i > 0 && " · "}${s.name && html`<i class="dot ${colour[i]}"></i><bdi>${s.name}</bdi> `}${said(valueAt(s.of, at))}`)}
      ${pointed === undefined && html` · highest ${show(most)}`}</figcaption></figure>`;
}

// valueAt is the value at a time, or a sample or two before it.
function valueAt(series, at) {
  const i = series.findLastIndex((p) => p.at <= at);
  return series.slice(Math.max(0, i - 2), i + 1).findLast(isKnown)?.value;
}

// valueTicks are round numbers from 0 to at least most, in up to four steps.
export function valueTicks(most) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(1, most / 4)));
  const step = [1, 2, 5, 10].map((k) => k * unit).find((k) => 4 * k >= most);
  return Array.from({ length: Math.max(1, Math.ceil(most / step)) + 1 }, (_, i) => i * step);
}

// byteTicks are valueTicks that are round in KiB, MiB or GiB.
export function byteTicks(most) {
  const unit = 1024 ** Math.floor(Math.log2(Math.max(1, most)) / 10);
  return valueTicks(most / unit).map((value) => value * unit);
}

// timeTicks are up to five round times between two. The longest step is a quarter of an hour, which
// is round in every time zone.
export function timeTicks(begin, end) {
  const step = 1000 * ([10, 20, 30, 60, 120, 300].find((s) => end - begin <= (s < 60 ? 4000 : 5000) * s) ?? 900);
  const first = Math.floor(begin / step) + 1;
  return Array.from({ length: Math.floor(end / step) - first + 1 }, (_, i) => (first + i) * step);
}

// growth turns a series of a count into how much it grew a second. After a restart of the server it
// begins again.
export const growth = (series) => series.slice(1).map((p, i) => ({ at: p.at, value: Math.max(0, p.value - series[i].value) * 1000 / Math.max(1, p.at - series[i].at) }));

// total adds up series of servers, which measure at about the same times. It has no value where a
// server has none: it has restarted since.
export function total(list) {
  const longest = list.reduce((most, s) => s.length > most.length ? s : most, []);
  return longest.map(({ at }) => {
    const values = list.map((s) => s.findLast((p) => p.at <= at + 5000)?.value);
    return { at, value: values.includes(undefined) ? undefined : values.reduce((n, v) => n + v, 0) };
  });
}
