// The messages that went away before a consumer had finished them.
import { html } from "../lib/html.js";
import { Ago, Facts, Panel, Tag } from "../lib/parts.js";
import { count } from "../lib/text.js";
import { levelOf } from "../data/problems.js";

const causes = {
  limit: "Deleted by a limit, undelivered",
  expired: "Expired, undelivered",
  unacked: "Deleted after delivery, no ack",
  max_deliver: "Given up at max deliver",
  terminated: "Terminated by a client",
};

// Lost is how many messages a consumer has lost. It has a colour only while that is a problem.
export function Lost({ of: { lost, problem } }) {
  if (!lost) return "–";
  const isProblem = ["messages_lost", "messages_given_up"].includes(problem?.kind);
  return html`<${Tag} is=${isProblem ? levelOf(problem) : "idle"}>${count(lost.total)}<//>`;
}

// Losses has the lost messages by cause.
export const Losses = ({ of: c }) => c.lost && html`<${Panel} title=${html`Lost messages <${Lost} of=${c} />`} note=${c.may_skip && "It may skip messages"}>
  <${Facts} of=${[
    ...Object.entries(causes).map(([cause, title]) => [title, count(c.lost[cause])]),
    ["Last loss", c.lost.last && html`<${Ago} at=${c.lost.last} />`],
  ]} /><//>`;
