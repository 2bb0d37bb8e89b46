// Why replicas do not run: what each node lacks, what has failed, and which needs are awaited.

import { path } from "../lib/api.js";
import { capital, command, counted, number, words } from "../lib/format.js";
import { jobsChanged, useResource } from "../lib/resource.js";
import { linkWith } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Card, Health, Loaded, Meter, Reason, SameInCli, Sentence, State, nodeLink, serviceLink } from "../parts/basics.js";
import { PAGE_ROWS, Pager, Table, pageOffset } from "../parts/table.js";

const ACRONYMS = { cpu: "CPU", os: "OS" };

const reasonName = (reason) => ACRONYMS[reason] ?? capital(words(reason));
const isFailing = ({ state, detail }) => detail && ["unhealthy", "failed", "starting", "unknown"].includes(state);

const FAILING = ["failed", "unhealthy"];

/** Count the failing replicas on all pages. */
export const failingCount = ({ counts }) => FAILING.reduce((sum, state) => sum + (counts[state] ?? 0), 0);

/** Each reason with its number of nodes. With `hasLinks`, a reason links to its nodes. */
export function ReasonTable({ reasons, hasLinks = false }) {
  const total = reasons.reduce((sum, { nodes }) => sum + nodes, 0);
  const name = ({ reason }) => (hasLinks ? html`<a href=${linkWith({ reason })}>${reasonName(reason)}</a>` : reasonName(reason));
  const columns = [
    { name: "Reason", isName: true, kind: "tight", cell: name },
    { name: "Nodes", kind: "tight", cell: ({ nodes }) => html`<${Meter} parts=${[["warn", nodes]]} total=${total}>${number(nodes)}<//>` },
    { name: "For example", kind: "text", cell: ({ text, node_id, node_name }) => html`${text} <span class="muted">(node ${node_name || node_id})</span>` },
  ];
  return html`<${Table} label="Reasons" columns=${columns} rows=${reasons} rowKey=${({ reason }) => reason}>
    No node runs replicas. Start a worker.
  <//>`;
}

const NODE_COLUMNS = [
  { name: "Node", isName: true, kind: "tight", cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) },
  { name: "Reason", kind: "tight wide", cell: ({ reason }) => reasonName(reason) },
  { name: "Detail", kind: "text", cell: ({ text }) => text },
];

function Nodes({ name, reason }) {
  const nodes = useResource(path`dashboard/services/${name}/why`, { query: { reason, offset: pageOffset(), limit: PAGE_ROWS } });
  const all = reason && html`<a href=${linkWith({ reason: null })}>All reasons</a>`;
  return html`<${Card} title=${reason ? `Nodes with the reason “${reasonName(reason)}”` : "Node by node"} aside=${all}>
    <${Loaded} resource=${nodes}>${({ items, total, next_offset }) => html`
      <${Table} label="Nodes" columns=${NODE_COLUMNS} rows=${items} rowKey=${({ node_id }) => node_id}>No node gives this reason.<//>
      <${Pager} total=${total} next=${next_offset} />`}
    <//>
  <//>`;
}

export const Waits = ({ waits }) => waits.length > 0 && html`<${Card} title="Waiting for">
  <ul class="body">${waits.map((text) => html`<li><${Sentence} text=${text} /></li>`)}</ul>
<//>`;

export function WhyTab({ service: { name, pending, reasons, waits, waiting, replicas, counts }, query }) {
  const failing = replicas.filter(isFailing);
  const hasFailing = failing.length > 0 || failingCount({ counts }) > 0;
  const lists = FAILING.filter((state) => counts[state]).map((state) => serviceLink(name, { state }, `${number(counts[state])} ${state}`));
  const columns = [
    { name: "Replica", isName: true, kind: "tight", cell: ({ name, slot }) => html`<a href=${linkWith({ tab: "logs", reason: null, slot })}>${name}</a>` },
    { name: "Node", kind: "tight", cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) },
    { name: "Detail", kind: "text", cell: ({ detail }) => detail },
  ];
  return html`
    ${pending > 0 && html`<${Card} title="Why no node takes ${counted(pending, "replica")}"><${ReasonTable} reasons=${reasons} hasLinks /><//>`}
    ${hasFailing && html`<${Card} title="Replicas that are not healthy" aside=${lists}>
      <${Table} label="Replicas that are not healthy" columns=${columns} rows=${failing} rowKey=${({ slot, fence }) => `${slot} ${fence}`}>
        None of the first ${replicas.length} replicas says why. The links above list all of them.
      <//>
    <//>`}
    <${Needs} awaited=${waiting?.awaited} />
    <${Waits} waits=${waits} />
    ${pending > 0 && reasons.length > 0 && html`<${Nodes} name=${name} reason=${query.reason} />`}
    ${!pending && !hasFailing && !waits.length && !waiting && html`<${Card}><p class="empty">Every replica has a node, and nothing is waited for.</p><//>`}
    <${SameInCli} text=${command("service", "ps", name, "--why")} />`;
}

/** Each row costs a request to the leader. */
const LIVE_MAX = 10;

/** A need has a name and a number; only the response shows whether that is a job's run or a service's version. */
function Standing({ name, run }) {
  const job = useResource(path`jobs/${name}`, { query: { run: run || null, max_lanes: 0 }, changed: jobsChanged });
  const service = useResource(job.problem ? path`dashboard/services/${name}` : null, { query: { limit: 1 } }).data;
  const own = job.data?.run;
  if (own) return html`<${State} state=${own.state} /> <span class="chip">run ${own.run}</span> <${Reason} of=${own} />`;
  return service && html`<${Health} kind="service" health=${service.verdict.health} /> <${Reason} of=${service} />`;
}

/** `awaited` has the run or the version of each need by its name. The page of a service leads on to a job of that name. */
export function Needs({ awaited = {} }) {
  const rows = Object.entries(awaited).map(([name, run], at) => ({ name, run, at }));
  const columns = [
    { name: "Name", isName: true, kind: "tight", cell: ({ name, run }) => serviceLink(name, { run }) },
    { name: "State", kind: "text", cell: (one) => one.at < LIVE_MAX && html`<${Standing} ...${one} />` },
    { name: "Output", kind: "tight", cell: ({ name, run }) => serviceLink(name, { tab: "logs", run }, "Logs") },
  ];
  return rows.length > 0 && html`<${Card} title="Needs"><${Table} label="Needs" columns=${columns} rows=${rows} rowKey=${({ name }) => name} /><//>`;
}
