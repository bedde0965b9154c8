// Lists of key-value buckets and of object stores. Both are streams with a prefix in their names.
import { html } from "../lib/html.js";
import { useAddress } from "../lib/address.js";
import { Ago, Link, Name, Panel, Problem, Total, Waiting } from "../lib/parts.js";
import { useSurvey } from "../lib/survey.js";
import { Filter, Table, useRows } from "../lib/table.js";
import { count, nanoseconds } from "../lib/text.js";
import { streams } from "../data/streams.js";
import { CreateBucket, CreateStore } from "./bucketform.js";
import { isOffline, Size, StreamState } from "./streams.js";

export const Buckets = ({ session }) => html`<${List} session=${session} title="Key-value buckets" page="kv" prefix="KV_" create=${CreateBucket} columns=${[
  { title: "Keys, with deleted ones", number: true, show: (s) => isOffline(s) ? "?" : count(s.state.num_subjects ?? 0) },
  { title: "History", minor: true, number: true, show: (s) => count(s.config.max_msgs_per_subject) },
  { title: "Max age", minor: true, number: true, show: (s) => s.config.max_age > 0 ? nanoseconds(s.config.max_age) : "no limit" },
]} />`;

export const Stores = ({ session }) => html`<${List} session=${session} title="Object stores" page="objects" prefix="OBJ_" create=${CreateStore} columns=${[]} />`;

function List({ session, title, page, prefix, create: Create, columns }) {
  const { chosen: { find: name, sort } } = useAddress();
  const limit = useRows();
  const live = useSurvey(session, (s) => streams(s, { prefix, name, sort, limit }), [name, sort, limit]);
  if (!live.data) return html`<h1>${title}</h1><${Waiting} live=${live} />`;
  const { total, list } = live.data;
  return html`<div class="row"><h1>${title}</h1><${Total} of=${total} missing=${live.missing} /><span class="right row"><${Filter} label="Filter by name" /><${Create} session=${session} /></span></div>
    <${Problem} error=${live.error} />
    <${Panel}><${Table} name=${title} rows=${list} total=${total} missing=${live.missing} ordered id=${(s) => JSON.stringify([s.account, s.name])} first="name"
      empty=${name ? "Nothing matches the filter." : "There are none yet."} columns=${[
        { title: "Name", key: "name", value: (s) => s.name, show: (s) => html`<${Link} to=${[page, s.account, s.name.slice(prefix.length)]} />` },
        { title: "State", key: "health", beside: true, value: (s) => s.health, show: (s) => html`<${StreamState} of=${s} />` },
        { title: "Account", minor: true, show: (s) => html`<${Name} of=${s.account} most=${30} />` },
        ...columns,
        { title: "Size", key: "bytes", number: true, value: (s) => s.state.bytes, show: (s) => html`<${Size} of=${s} />` },
        { title: "Changed", key: "newest", number: true, value: (s) => s.state.last_ts, show: (s) => html`<${Ago} at=${s.state.last_ts} />` },
      ]} /><//>`;
}
