// Searching the messages of a stream, a part at a time, so that it can be stopped.
import { useEffect, useRef, useState } from "../lib/html.js";
import { messages } from "../lib/api.js";
import { stream } from "./streams.js";

// pageSize is how many messages a search looks for, and tailSize how many the live tail keeps.
const pageSize = 50;
const tailSize = 500;
const partSize = 100; // the most that the server sends at once
const tailPause = 1000;

const last = (state) => BigInt(state.last_seq);

// useSearch searches when keys change. query is { subject, text, from, since, size }: without from,
// a sequence, and since, a time, the newest message comes first. size is how many it looks for. It
// returns { list, busy, done, searched, total, error, more, stop }.
export function useSearch({ session, login, account, name }, query, tail) {
  const [found, setFound] = useState({ list: [], busy: true });
  const turn = useRef(0); // counts searches: one that is not the latest ends
  const up = Boolean(query.from || query.since);

  // run continues a search from where it was until it has found a page more.
  const run = async (begin) => {
    const mine = ++turn.current, isOver = () => mine !== turn.current;
    let now = { ...begin, busy: true, error: undefined };
    const show = (changes) => {
      now = { ...now, ...changes };
      if (!isOver()) setFound(now);
    };
    show({});
    try {
      const { state, config } = await stream(session, account, name, { fresh: true });
      const wanted = now.list.length + (query.size ?? pageSize);
      let at = now.reached === undefined ? up ? { from: query.from, since: query.since } : { before: last(state) + 1n }
        : up ? { from: now.reached } : { before: now.reached };
      while (!isOver() && !now.done && now.list.length < wanted) {
        const part = await messages(login, { stream: name, subject: query.subject, text: query.text, ...at,
          direct: config.allow_direct, first: state.first_seq, last: state.last_seq, limit: Math.min(wanted - now.list.length, partSize) });
        const start = BigInt(now.start ?? (up ? query.from ?? part.messages[0]?.seq ?? part.reached : last(state) + 1n));
        const searched = BigInt(part.reached) - start;
        at = up ? { from: part.reached } : { before: part.reached };
        show({ list: [...now.list, ...part.messages], reached: part.reached, done: part.done, start,
          searched: searched < 0n ? -searched : searched, total: last(state) - BigInt(state.first_seq) + 1n });
      }
      show({ busy: false });
    } catch (error) {
      show({ busy: false, error });
    }
  };

  // follow adds what is stored from now on, the newest first.
  const follow = async () => {
    const mine = ++turn.current;
    let next, list = [];
    setFound({ list, busy: false, done: true });
    while (mine === turn.current) {
      try {
        const { state } = await stream(session, account, name);
        next ??= last(state) - 10n;
        if (last(state) - next > BigInt(tailSize)) next = last(state) - BigInt(pageSize); // it is too fast to show all
        if (next < 1n) next = 1n;
        if (next <= last(state)) {
          const part = await messages(login, { stream: name, subject: query.subject, text: query.text, from: next, first: state.first_seq, last: state.last_seq, limit: partSize });
          next = BigInt(part.reached);
          list = [...part.messages.reverse(), ...list].slice(0, tailSize);
        }
        if (mine === turn.current) setFound({ list, busy: false, done: true });
      } catch (error) {
        if (mine === turn.current) setFound({ list, busy: false, done: true, error });
      }
      await new Promise((resolve) => setTimeout(resolve, tailPause));
    }
  };

  useEffect(() => {
    if (!login) return undefined;
    if (tail) follow();
    else run({ list: [] });
    return () => { turn.current++; };
  }, [login?.login, tail, query.subject, query.text, query.from, query.since]);

  const stop = () => {
    turn.current++;
    setFound((f) => ({ ...f, busy: false }));
  };
  return { ...found, up, more: () => run(found), stop, again: () => tail ? follow() : run({ list: [] }) };
}

// emptyText stands in place of the messages of a search that has found none. Only a search that has
// reached its end may say that there are none.
export function emptyText({ busy, error, done }, none) {
  if (busy) return "Searching…";
  if (error) return "Not known: the search failed.";
  return done ? none : "Nothing was found before the search was stopped.";
}
