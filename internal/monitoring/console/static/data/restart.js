// The order of a rolling restart, and what it waits for. It is a function of the documents and has
// no page in it.
import { visible } from "../lib/text.js";

// progress says what a server does that is not healthy, by the error of its health check; it has
// none in the first moments.
function progress(error) {
  if (!error || /not ready/.test(error)) return "It has just started.";
  if (/lame duck/.test(error)) return "It is stopping, and its clients connect to the other servers.";
  return `It is online and catches up: ${visible(error)}`;
}

// restartPlan tells which servers have restarted since a time, in milliseconds since 1970, and
// which one is next: { done, left, next, wait }. next is undefined while wait says what to wait
// for. own is the name of the server that the page comes from; it is the last one, after the
// leader.
export function restartPlan({ list, offline, meta }, since, own) {
  const rank = (name) => name === own ? 2 : name === meta?.leader ? 1 : 0;
  const hasRestarted = (s) => Date.parse(s.varz.start) > since;
  const done = list.filter(hasRestarted).map((s) => s.name);
  const left = [...list.filter((s) => !hasRestarted(s)), ...offline].map((s) => s.name).sort((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1));
  const plan = { done, left };
  const ill = list.find((s) => s.health?.status !== "ok");
  if (offline.length > 0) plan.wait = { name: offline[0].name, since: offline[0].since, text: offline[0].since ? "It is offline. Wait until it is online again." : "It does not answer. Wait until it does." };
  else if (ill) plan.wait = { name: ill.name, text: progress(ill.health?.error) };
  else plan.next = left[0];
  return plan;
}
