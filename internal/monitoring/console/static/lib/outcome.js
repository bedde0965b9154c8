// What came of the last change. It stands outside the page, because a change often removes the row
// or the page from which it was made.
import { html, useEffect, useState } from "./html.js";
import { sentence, visible } from "./text.js";

let show = () => {};

// announce shows a sentence, or an error. Without one it removes the last.
export const announce = (what) => show(what && { what, at: Date.now() });

// settleTime is how long after a change a new page is the result of that change.
const settleTime = 1000;

// Outcome is on each page once. It is emptied when the user goes to another place.
export function Outcome({ place }) {
  const [shown, setShown] = useState();
  show = setShown;
  useEffect(() => setShown((s) => s && Date.now() - s.at < settleTime ? s : undefined), [place]);
  const isError = shown?.what instanceof Error;
  return html`<div role="status">${shown && html`<div class=${isError ? "outcome problem" : "outcome"}>
    <p>${visible(isError ? sentence(shown.what.message) : shown.what)}</p><button type="button" onClick=${() => setShown(undefined)}>Dismiss</button></div>`}</div>`;
}
