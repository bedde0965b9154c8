// Pages that are looked at ask again every few seconds, unless they are paused.
import { useEffect, useRef, useState } from "./html.js";

// interval is how often a page asks unless it says otherwise.
const interval = 5000;

// clock is shared by all that is live on the page.
export const clock = {
  paused: false,
  answered: 0, // when the last answer came
  listeners: new Set(),
  pause(paused) {
    this.paused = paused;
    this.tell();
  },
  tell() {
    for (const f of this.listeners) f();
  },
};

// useClock has a part drawn again when the clock changes.
export function useClock() {
  const [, redraw] = useState(0);
  useEffect(() => {
    const f = () => redraw((n) => n + 1);
    clock.listeners.add(f);
    return () => clock.listeners.delete(f);
  }, []);
  return clock;
}

// useLive returns { data, before, error, again }: what question() resolved to last, the answer
// before that one, with the times of both, what went wrong, and a function that asks at once. keys
// are what the question depends on: when they change, the last answer stays until the next one. An
// error with isGone drops it, because its subject no longer exists. every is the pause between two
// questions, or a function that returns it for an answer.
export function useLive(question, keys, every = interval) {
  const [state, setState] = useState({});
  const asking = useRef(() => {});
  const pause = useRef(every);
  pause.current = every;
  useEffect(() => {
    let over = false, timer = 0, running = false, isOutdated = false;
    setState((s) => ({ data: s.data, at: s.at }));
    async function run() {
      clearTimeout(timer);
      if (running || over) return;
      running = true;
      isOutdated = false;
      const begin = Date.now();
      let data;
      try {
        data = await question();
        if (over) return;
        const at = Date.now();
        clock.answered = at;
        setState((s) => ({ data, at, before: s.data, beforeAt: s.at }));
      } catch (error) {
        if (over) return;
        setState((s) => error.isGone ? { error } : { ...s, error });
      }
      running = false;
      clock.tell();
      // What takes long is asked for less often.
      const wait = Math.max(typeof pause.current === "function" ? pause.current(data) : pause.current, 5 * (Date.now() - begin));
      if (isOutdated) run();
      else if (!document.hidden && !clock.paused) timer = setTimeout(run, wait);
    }
    const wake = () => {
      if (!document.hidden && !clock.paused) run();
      else clearTimeout(timer);
    };
    let paused = clock.paused;
    const changed = () => {
      if (paused !== clock.paused) {
        paused = clock.paused;
        wake();
      }
    };
    asking.current = () => {
      isOutdated = true; // an answer that is under way may be older than the change
      run();
    };
    document.addEventListener("visibilitychange", wake);
    clock.listeners.add(changed);
    run();
    return () => {
      over = true;
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", wake);
      clock.listeners.delete(changed);
    };
  }, keys);
  return { ...state, again: () => asking.current() };
}

// useLiveFor is useLive for a question whose answer depends on who is logged in. It drops the
// answer of other logins at once, because they may have seen only a part.
export function useLiveFor(session, question, keys, every) {
  const live = useLive(async () => ({ ...await question(session), session }), [session, ...keys], every);
  const own = (answer) => answer?.session === session ? answer : undefined;
  return { ...live, data: own(live.data), before: own(live.before) };
}
