// Small parts that most pages are made of.
import { html, useEffect, useRef } from "./html.js";
import { to } from "./address.js";
import { ago, count, sentence, short, time, visible } from "./text.js";

// Name shows a text that somebody else chose. It cannot change what stands around it.
export const Name = ({ of, most = 80 }) => {
  const text = visible(of), shown = short(text, most);
  return html`<bdi title=${shown !== text ? short(text, 1000) : undefined}>${shown}</bdi>`;
};

const mostNames = 5;

export const Names = ({ of }) => html`${of.slice(0, mostNames).map((name, i) => html`${i > 0 && ", "}<${Name} of=${name} most=${40} />`)}${
  of.length > mostNames && ` and ${count(of.length - mostNames)} more`}`;

// Total is a number of things, which is only a lower bound while servers are missing.
export const Total = ({ of, missing }) => html`<span class="soft total">${missing.length > 0 && "at least "}${count(of)}</span>`;

// Nothing says that there is nothing to show, which holds only if all servers have answered.
export const Nothing = ({ missing = [], children }) => html`<p class="soft">${missing.length > 0 ? html`Not known: no answer from <${Names} of=${missing} />.` : children}</p>`;

// Card is one large number or answer. is colours it, as for a Tag.
export const Card = ({ title, value, note, is, children }) => html`<div class="panel card"><div class="soft">${title}</div>
  <strong class=${is}>${value ?? "–"}</strong> <span class="soft">${note}</span>${children}</div>`;

// Link is the name of something that has a page: <Link to=${["streams", account, name]} />.
export const Link = ({ to: parts, of = parts.at(-1) }) => html`<a href=${to(...parts)}><${Name} of=${of} /></a>`;

// Tag is the state of something. is is bad for a critical problem, warn for a warning, ok if all is
// healthy, and idle for anything else.
export const Tag = ({ is, children }) => html`<span class="tag ${is}">${children}</span>`;

export const Ago = ({ at }) => html`<span class="ago" title=${time(at)}>${ago(at)}</span>`;

export const Problem = ({ error }) => error && html`<p class="problem box" role="alert">${visible(sentence(error.message))}</p>`;

// Waiting stands where something will be that was asked for.
export const Waiting = ({ live }) => live?.error ? html`<${Problem} error=${live.error} />` : html`<p class="soft">Loading…</p>`;

const isEmpty = (value) => value === undefined || value === "" || value === null || value === false;

// Facts is a list of names and values; those without a value are left out.
export const Facts = ({ of }) => html`<dl class="facts">${of.filter(([, value]) => !isEmpty(value)).map(([name, value]) =>
  html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;

// Panel is a box with a title and, at its right, a note or buttons.
export const Panel = ({ title, note, children }) => html`<section class="panel">
  ${title && html`<div class="row"><h2>${title}</h2>${note && html`<span class="right soft">${note}</span>`}</div>`}${children}</section>`;

// More has buttons that are seldom needed. It stays open while one of their dialogs is.
export function More({ children }) {
  const menu = useRef();
  useEffect(() => {
    const close = (e) => {
      if (!menu.current.contains(e.target) && !menu.current.querySelector("dialog")) menu.current.open = false;
    };
    addEventListener("pointerdown", close);
    return () => removeEventListener("pointerdown", close);
  }, []);
  return html`<details ref=${menu} class="more"><summary class="button">More</summary><div>${children}</div></details>`;
}

// Tabs are [{ name, title, href }], of which one is here.
export const Tabs = ({ of, here }) => html`<nav class="tabs" aria-label="Parts of this page">${of.map(({ name, title, href }) =>
  html`<a key=${name} href=${href} aria-current=${name === here ? "page" : undefined}>${title}</a>`)}</nav>`;
