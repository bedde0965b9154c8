// Backups: which streams are saved in the bucket, and how much a lost cluster would lose.
import { html } from "../lib/html.js";
import { useChoice } from "../lib/address.js";
import { act } from "../lib/api.js";
import { Change } from "../lib/changes.js";
import { Ago, Facts, Link, Name, Panel, Problem, Tag, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table, useRows } from "../lib/table.js";
import { bytes, count, duration, plural, visible } from "../lib/text.js";
import { systemLogin } from "../data/ask.js";
import { streams } from "../data/streams.js";
import { Groups, Unknown } from "./problems.js";
import { isOffline, messagesIn } from "./streams.js";

export function Backups({ session, status }) {
  const [name] = useChoice("find");
  const limit = useRows();
  const live = useSurvey(session, (s) => streams(s, { name, sort: "backup", limit }), [name, limit], 15000);
  if (!live.data) return html`<h1>Backups</h1><${Waiting} live=${live} />`;
  const { list, total } = live.data, failing = status.data?.problems.groups.filter((g) => g.kind.startsWith("backups")) ?? [];
  if (!name && live.missing.length === 0 && !list.some((s) => s.backup)) {
    return html`<h1>Backups</h1><${Panel}><p class="soft">No stream has backups. With a <code>backups</code> block in their configuration, the servers save all streams
      on disk in an S3 bucket or a directory, whenever they have changed.</p><//>`;
  }
  const logins = systemLogin(session) ? [systemLogin(session)] : session.logins;
  return html`<div class="row"><h1>Backups</h1><span class="right row"><${Filter} label="Filter by stream" />
      <${Change} session=${session} login=${logins[0]} title="Back up now" keepsOpen question="The servers save all streams that have changed." done=${live.again} run=${() => saveNow(logins)} /></span></div>
    <${Problem} error=${live.error} /><${Unknown} status=${status} />
    ${failing.length > 0 && html`<div class="panel"><${Groups} of=${failing} /></div>`}
    <${Panel}><${Table} name="Backups" rows=${list} total=${total} missing=${live.missing} ordered id=${(s) => JSON.stringify([s.account, s.name])} empty="Nothing matches the filter." columns=${[
      { title: "Stream", show: (s) => html`<${Link} to=${["streams", s.account, s.name]} />` },
      { title: "State", beside: true, show: (s) => html`<${BackupState} of=${s} />` },
      { title: "Account", minor: true, show: (s) => html`<${Name} of=${s.account} most=${30} />` },
      { title: "Newest backup", number: true, show: ({ backup }) => backup?.time ? html`<${Ago} at=${backup.time} />` : backup?.error ? "not known" : "–" },
      { title: "Unsaved for", number: true, show: ({ backup }) => backup?.unsaved_since ? duration(Math.max(1000, Date.now() - Date.parse(backup.unsaved_since))) : "–" },
      { title: "Messages", minor: true, number: true, show: messagesIn },
      { title: "Size", number: true, show: (s) => isOffline(s) ? "?" : bytes(s.state.bytes) },
    ]} /><//>
    <${Panel} title="With the command line"><${Facts} of=${[
      ["List older backups", html`<code>weir backups list -c FILE STREAM</code>`],
      ["Restore missing streams", html`<code>weir backups restore</code>`],
      ["Restore one as a copy", html`<code>weir backups restore --before TIME --as NAME STREAM</code>`],
    ]} /><//>`;
}

function BackupState({ of: { backup, config } }) {
  if (!backup) return html`<${Tag} is="idle">${config?.storage === "memory" ? "in memory" : "not known"}<//>`;
  if (backup.error) return html`<span title=${visible(backup.error)}><${Tag} is="warn">backups fail<//></span>`;
  return backup.unsaved_since ? html`<${Tag} is="idle">has changed<//>` : html`<${Tag} is="ok">saved<//>`;
}

// saveNow begins the backups, and says how far they are. The list shows the rest.
async function saveNow(logins) {
  const answers = await Promise.all(logins.map((l) => act(l, "$JS.API.BACKUPS.SAVE", {})));
  const sum = (key) => answers.reduce((n, a) => n + (a[key] ?? 0), 0), failed = sum("failed") + sum("unled");
  return html`<p>${plural(sum("saved") + sum("pending"), "stream is", "streams are")} saved or being saved.</p>
    ${failed > 0 && html`<p class="problem">${count(failed)} cannot be saved: ${visible(answers.flatMap((a) => a.unsaved ?? [])[0].error)}</p>`}`;
}
