// What a change would destroy. A dialog asks the server itself, because its page may be frozen,
// filtered or out of date. A measure(fields) resolves to a loss, or to nothing if there is none:
//
//   text        sentences, or a list of them, that say what will go
//   amount      how much that is, in any unit
//   isHarmless  the text is only a remark
//   isVoid      the change would do nothing, so it is not offered
//
// A measure that fails means that the loss is not known, and the dialog says so and why.
import { html, useEffect, useRef, useState } from "./html.js";
import { sentence, visible } from "./text.js";

// Invalid is a fault in what was typed. The form reports it, and nothing is measured.
export class Invalid extends Error {}

export const fieldsOf = (form) => Object.fromEntries(new FormData(form));

const keyOf = (fields) => JSON.stringify(fields, (_, value) => value instanceof File ? value.name : value);

const none = { isHarmless: true };

async function lossOf(measure, fields) {
  const loss = await Promise.resolve(fields).then(measure).catch((error) => error instanceof Invalid ? none
    : { isUnknown: true, amount: Infinity, text: ["It is not known how much this affects.", sentence(error.message)] });
  return { amount: 0, ...loss ?? none, key: keyOf(fields) };
}

const typingPause = 250;
const measureEvery = 3000;

// A loss that has grown by this factor since it was shown needs a second confirmation. That is
// asked for once, so that a busy stream can still be purged.
const muchMore = 1.1;

// useLoss measures what a form would destroy, again and again while isWatching. It returns { loss,
// confirm }. confirm(fields) measures once more, and throws unless the user has seen that loss.
export function useLoss(form, measure, isWatching) {
  const [loss, setLoss] = useState();
  const latest = useRef(), hasWarned = useRef(false);
  latest.current = measure;
  useEffect(() => {
    if (!isWatching) return undefined;
    const element = form.current;
    let turn = 0, timer;
    const look = async () => {
      const mine = ++turn, begin = Date.now(), found = await lossOf(latest.current, fieldsOf(element));
      if (mine !== turn) return;
      setLoss(found);
      timer = setTimeout(look, Math.max(measureEvery, 5 * (Date.now() - begin)));
    };
    const stop = () => {
      turn++;
      clearTimeout(timer);
    };
    const edited = ({ target }) => {
      if (!target.name) return;
      stop();
      setLoss((last) => last && { ...last, isOld: true });
      timer = setTimeout(look, typingPause);
    };
    look();
    element.addEventListener("input", edited);
    return () => {
      stop();
      element.removeEventListener("input", edited);
    };
  }, [isWatching]);
  const confirm = async (fields) => {
    const seen = loss?.key === keyOf(fields) && !loss.isOld ? loss : undefined;
    if (seen?.isUnknown) return seen;
    const found = await lossOf(measure, fields);
    const isNew = !found.isHarmless && (!seen || seen.isHarmless);
    const hasGrown = !isNew && !found.isHarmless && found.amount > muchMore * seen.amount && !hasWarned.current;
    hasWarned.current ||= hasGrown;
    setLoss(found);
    if (found.isVoid) throw new Error("Nothing was changed.");
    if (isNew || hasGrown) throw new Error("Nothing was changed yet. Read what this does now, and confirm again.");
    return found;
  };
  return { loss, confirm };
}

// Loss shows one. Until it is measured, a change that seldom destroys anything shows nothing.
export function Loss({ of, seldom }) {
  const text = [of?.text].flat().filter(Boolean);
  const isQuiet = seldom && text.length === 0, isCounting = !of || of.isOld;
  const lines = isQuiet ? [] : isCounting ? ["Counting…"] : text;
  const level = isCounting || of.isHarmless || of.isVoid ? "unknown" : "warn";
  return html`<div class=${lines.length > 0 ? `loss notice ${level}` : "loss hidden"} aria-live="polite" data-counting=${isCounting ? "" : undefined}>${
    lines.map((line) => html`<p>${visible(line)}</p>`)}</div>`;
}
