// Tables that are sorted, filtered and paged. What is chosen stands in the address.
import { html, useMemo, useState } from "./html.js";
import { choose, useAddress } from "./address.js";
import { Nothing } from "./parts.js";
import { count } from "./text.js";

// On a phone each row takes several lines; see the style sheet.
export const pageSize = matchMedia("(max-width: 760px)").matches ? 15 : 50;

// useRows is how many rows a table needs whose servers filter and sort: those up to its page.
export const useRows = () => pageSize * pageOf(useAddress().chosen);

export const pageOf = (chosen) => Math.max(1, Math.floor(Number(chosen.page)) || 1);

// Filter is a field that filters a list while somebody types.
export function Filter({ label, name = "find" }) {
  const { chosen } = useAddress();
  return html`<input type="search" aria-label=${label} placeholder=${label} size=${Math.max(20, label.length)} value=${chosen[name] ?? ""} spellcheck=${false}
    onInput=${(e) => choose({ [name]: e.target.value, page: undefined, from: undefined })} />`;
}

// A column has a title, value(row), and optionally show(row). The largest of a column with number:
// true come first. key is its name in the address. One without value cannot be sorted. Flags say
// where it stands:
//
//   fill    takes the room that the other columns leave
//   wide    is left out on small screens, and is minor
//   minor   is shown on a phone only on request
//   spark   is a graph, which a phone leaves out
//   beside  stands beside the first column on a phone, without its title
//   bare    has a line of its own on a phone, without its title
//   wraps   takes several lines rather than being cut
const keyOf = (column) => column.key ?? column.title.toLowerCase().replaceAll(" ", "-");

const classOf = (column) => ["number", "fill", "wide", "minor", "spark", "beside", "bare", "wraps"].filter((name) => column[name]).join(" ") || undefined;

// Table shows rows. text(row) is what the filter looks at. first is the key of the column that
// sorts them unless somebody chose another one; a minus in front of it turns the order around.
// whole: true shows all rows on one page. Rows that are ordered come in the right order already;
// total is how many there are if these are only some, which begin at offset. missing names the
// servers whose rows are lacking.
export function Table({ name, rows, columns, id, text, first = "", empty = "None.", ordered, whole, here, total, offset = 0, missing }) {
  const { chosen } = useAddress();
  const find = text ? (chosen.find ?? "").toLowerCase() : "";
  const sort = chosen.sort ?? first;
  const found = useMemo(() => {
    const list = find ? rows.filter((r) => text(r).toLowerCase().includes(find)) : rows.slice();
    const column = columns.find((c) => keyOf(c) === sort.replace(/^-/, ""));
    return ordered || !column ? list : list.sort(by(column.value, sort.startsWith("-")));
  }, [rows, find, sort]);
  const size = whole ? Infinity : pageSize;
  const number = total ?? found.length;
  const pages = Math.max(1, Math.ceil(number / size));
  const page = Math.min(pageOf(chosen), pages);
  if (found.length === 0) return html`<${Nothing} missing=${missing}>${find ? "Nothing matches the filter." : empty}<//>`;
  return html`<${PhoneHead} columns=${columns} sort=${sort} ordered=${ordered} all=${chosen.columns === "all"} />
    <table role="table" class=${chosen.columns === "all" ? "all" : undefined} aria-label=${name}>
      <thead role="rowgroup"><tr role="row">${columns.map((c) => html`<${Title} key=${c.title} column=${c} sort=${sort} ordered=${ordered} />`)}</tr></thead>
      <tbody role="rowgroup">${(whole ? found : found.slice((page - 1) * size - offset, page * size - offset)).map((r) => html`
        <tr role="row" key=${id(r)} class=${here?.(r) ? "here" : undefined} onClick=${open}>${columns.map((c) => html`
          <td role="cell" class=${classOf(c)} data-title=${c.title}>${c.show ? c.show(r) : count(c.value(r))}</td>`)}</tr>`)}</tbody>
    </table>
    ${pages > 1 && html`<${Pages} page=${page} pages=${pages} total=${number} name=${name} />`}`;
}

// open lets a row be clicked that begins with a link, or with a button that shows more.
function open(event) {
  if (event.target.closest("a, button, dialog, input") || getSelection().toString()) return;
  event.currentTarget.querySelector(opener)?.click();
}

// opener is what opens a row; see the style sheet.
const opener = "td:first-child > :is(a:not([download]), button)";

const by = (value, down) => (a, b) => {
  const x = value(a) ?? "", y = value(b) ?? "";
  return (x < y ? -1 : x > y ? 1 : 0) * (down ? -1 : 1);
};

const canSort = (column, ordered) => column.value && (!ordered || column.key);

// PhoneHead stands in place of the head of a table on a phone.
function PhoneHead({ columns, sort, ordered, all }) {
  const sorting = columns.filter((c) => canSort(c, ordered)), hasMore = columns.some((c) => c.minor || c.wide);
  if (sorting.length === 0 && !hasMore) return null;
  return html`<div class="phone head">
    ${sorting.length > 0 && html`<label>Sort by <select onChange=${(e) => choose({ sort: e.target.value, page: undefined })}>${sorting.map((c) =>
      html`<option value=${(c.number && !ordered ? "-" : "") + keyOf(c)} selected=${keyOf(c) === sort.replace(/^-/, "")}>${c.title}</option>`)}</select></label>`}
    ${hasMore && html`<button type="button" class="right" aria-pressed=${all} onClick=${() => choose({ columns: all ? undefined : "all" })}>All columns</button>`}</div>`;
}

// Title is the head of a column: a button that sorts, or turns the order around. Servers sort in
// one direction only.
function Title({ column, sort, ordered }) {
  const key = keyOf(column), here = sort.replace(/^-/, "") === key, down = here ? sort.startsWith("-") : column.number;
  const next = ordered ? key : (here ? !down : down) ? `-${key}` : key;
  const sorts = canSort(column, ordered);
  const order = ordered ? column.number : down;
  return html`<th role="columnheader" scope="col" class=${classOf(column)} aria-sort=${here && sorts ? (order ? "descending" : "ascending") : undefined}>
    ${sorts ? html`<button type="button" class="plain" onClick=${() => choose({ sort: next, page: undefined })}>${column.title}</button>` : column.title}</th>`;
}

const Pages = ({ page, pages, total, name }) => html`<nav class="row" aria-label="Pages of ${name}">
  <button type="button" disabled=${page === 1} onClick=${() => choose({ page: page - 1 })}>Previous</button>
  <span class="soft">${count((page - 1) * pageSize + 1)} to ${count(Math.min(total, page * pageSize))} of ${count(total)}</span>
  <button type="button" disabled=${page === pages} onClick=${() => choose({ page: page + 1 })}>Next</button></nav>`;

// useCursor is for lists whose server says where the next page begins. The address has that place,
// which must match a pattern. It returns { from, pager }, where pager is for a Pager.
export function useCursor(pattern) {
  const { chosen } = useAddress(), [earlier, setEarlier] = useState([]);
  const from = pattern.test(chosen.from) ? chosen.from : "";
  const turn = (pages, place) => {
    setEarlier(pages);
    choose({ from: String(place) });
  };
  return { from, pager: { from, earlier: from ? earlier : [], turn } };
}

export const Pager = ({ of: { from, earlier, turn }, name, next, note }) => Boolean(from || next) && html`<nav class="row" aria-label="Pages of ${name}">
  <button type="button" disabled=${!from} onClick=${() => turn(earlier.slice(0, -1), earlier.at(-1) ?? "")}>${from && earlier.length === 0 ? "First" : "Previous"}</button>
  ${note && html`<span class="soft">${note}</span>`}
  <button type="button" disabled=${!next || String(next) === from} onClick=${() => turn([...earlier, from], next)}>Next</button></nav>`;
