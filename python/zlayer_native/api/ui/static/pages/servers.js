// The servers: leader, lag, and reachability in mode static.

import { request } from "../lib/api.js";
import { bytes, capital, command, counted, micros, number } from "../lib/format.js";
import { summary } from "../lib/live.js";
import { useResource } from "../lib/resource.js";
import { html, useRef } from "../lib/view.js";
import { ActionButton, canOperateCluster } from "../parts/action.js";
import { Card, Heading, Health, Loaded, Notice, Reason, SameInCli, Sentence, State, Tile, When } from "../parts/basics.js";
import { Chart } from "../parts/chart.js";
import { Table } from "../parts/table.js";

/** Return `{total, answering, note}` of the servers; `answering` is null unless the leader has reported it. */
export function quorum({ status, servers: { total }, mode, health }) {
  const answering = health?.servers_answering ?? null;
  if (status.leader === null) return { total, answering: null, note: "No leader" };
  if (mode === "static") return { total, answering, note: `Node ${status.leader} is the leader (static mode)` };
  const spare = health?.can_lose == null ? "" : health.can_lose > 0 ? `; can lose\u00a0${health.can_lose}` : "; can't lose any";
  return { total, answering, note: `Server ${status.leader} is the leader${spare}` };
}

/** Return the resource of the servers as the leader sees them, fetched again when the leadership or their health changes. */
function useMembers() {
  const seen = useRef();
  function changed({ summary: { status, servers, health }, nodes_changed }) {
    const before = seen.current;
    seen.current = JSON.stringify([status.leader, status.term, status.other_leaders, servers, health?.servers]);
    return before !== seen.current || (nodes_changed && summary.value.mode === "static");
  }
  return useResource("raft/peers", { changed });
}

const nameOf = ({ id, name }) => name || `server ${id}`;

const transfer = (member) => ({
  verb: "Make leader",
  title: `Make ${nameOf(member)} the leader?`,
  text: "Changes wait for a moment while the leadership moves. Workers and replicas are not affected.",
  command: () => command("raft", "transfer-leadership", "--to", member.id),
  run: async () => `Server ${(await request("raft/leader", { method: "POST", body: { to: member.id } })).leader} is now the leader.`,
});

function Members({ members: { items }, status, isStatic }) {
  const skews = new Map(status.clock.servers.map(({ id, skew_ms }) => [id, skew_ms]));
  const columns = [
    { name: "Server", isName: true, cell: nameOf },
    { name: "Id", kind: "number muted wide", cell: ({ id }) => id },
    { name: "Role", cell: ({ role }) => (role === "leader" ? html`<b>Leader</b>` : capital(role)) },
    { name: "Health", kind: "text", cell: (member) => html`<${Health} health=${member.verdict.health} /> <${Reason} of=${member} />` },
    !isStatic && { name: "Entries behind", kind: "number wide", cell: ({ lag }) => number(lag) },
    !isStatic && { name: "Clock skew", kind: "number wide", cell: ({ id }) => (skews.get(id) == null ? "–" : `${number(skews.get(id))} ms`) },
    { name: "API", kind: "muted wide", cell: ({ api_addr }) => api_addr },
    !isStatic && { name: "Raft", kind: "muted wide", cell: ({ raft_addr }) => raft_addr },
    !isStatic && canOperateCluster() && items.length > 1 &&
      { name: "Action", kind: "tight", cell: (member) => member.can_lead && html`<${ActionButton} action=${transfer(member)} />` },
  ];
  return html`<${Table} label="Servers" columns=${columns} rows=${items} rowKey=${({ id }) => id}>No servers are known.<//>`;
}

/** A row for each node: which node it considers the leader, and which nodes respond to its probes. */
function WhoSeesWhom({ members: { items, leader } }) {
  const names = new Map(items.map((member) => [member.id, nameOf(member)]));
  function sight({ id, view }, other) {
    if (!view) return html`<${State} tone="idle">Unknown<//>`;
    if (id === other.id) return html`<span class="muted">Itself</span>`;
    return view.misses.includes(other.id) ? html`<${State} tone="bad">No<//>` : html`<${State} tone="ok">Yes<//>`;
  }
  function follows({ view }) {
    const name = names.get(view?.leader) ?? "–";
    return view?.leader && view.leader !== leader ? html`<${State} tone="bad">${name}<//>` : name;
  }
  const columns = [
    { name: "Node", isName: true, cell: nameOf },
    { name: "Follows", cell: follows },
    ...items.map((other) => ({ name: `Sees ${nameOf(other)}`, cell: (member) => sight(member, other) })),
  ];
  return html`<${Card} title="Who sees whom">
    <${Table} label="Who sees whom" columns=${columns} rows=${items} rowKey=${({ id }) => id} />
    <p class="pager muted">Static mode has no vote. If the network splits, each part has its own leader, and a service may run in each.</p>
  <//>`;
}

/** The newest scheduled backup. The table of servers has the cause of a failure. */
function Backups({ health }) {
  if (!health?.by_leader) return null;
  if (!health.backups) return html`<p class="muted">No backups are scheduled.</p>`;
  const { newest_ms, newest_on, failing } = health.backups;
  const newest = newest_ms == null ? "There is no backup yet." : html`Newest backup: <${When} ms=${newest_ms} />, on server ${newest_on}.`;
  if (failing.length === 0) return html`<p class="muted">${newest}</p>`;
  return html`<${Notice} tone="warn">Backups fail on ${failing.map((id) => `server ${id}`).join(", ")}. ${newest}<//>`;
}

function Charts() {
  const { data } = useResource("dashboard/history");
  const chart = (title, column) => html`<${Chart} title=${title} times=${data?.at_ms} text=${(us) => `${number(us / 1000)} ms`} unit=${1000}
    lines=${[{ name: "p99", tone: "busy", values: data?.[column].map((us) => us || null) }]} />`;
  return html`<div class="charts">
    ${chart("Commit time", "commit_p99_us")}
    ${chart("fsync time", "fsync_p99_us")}
  </div>`;
}

export function ServersPage() {
  const { status, mode, health } = summary.value;
  const members = useMembers();
  const isStatic = mode === "static";
  const { total, answering, note } = quorum(summary.value);
  const { log, feature_level: level } = status;
  return html`
    <${Heading} title="Servers" />
    <div class="tiles">
      <${Tile} title="Servers" value=${answering ?? total} of=${answering == null ? null : total} note=${note} />
      ${!isStatic && html`<${Tile} title="Term" value=${status.term} note="${counted(status.elections, "election")} seen by server ${status.node_id}" />`}
      <${Tile} title="Commit time, p99" value=${micros(log.commit_p99_us)}
        note=${log.commit_p99_us ? `Median ${micros(log.commit_p50_us)}` : "Measured on the leader"} />
      <${Tile} title="Log index" value=${log.commit_index} note="${bytes(log.bytes)} on disk" />
      <${Tile} title="Feature level" value=${level.level} note=${level.held && "Held by an operator"} />
    </div>
    ${members.data?.notes?.map((text) => html`<${Notice} tone="warn"><${Sentence} text=${text} /><//>`)}
    <${Card}><${Loaded} resource=${members}>${(data) => html`<${Members} members=${data} status=${status} isStatic=${isStatic} />`}<//><//>
    <${Backups} health=${health} />
    ${isStatic && members.data && html`<${WhoSeesWhom} members=${members.data} />`}
    <${Charts} />
    <${SameInCli} text=${command("raft", "peers")} />`;
}
