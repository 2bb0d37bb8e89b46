// One service: its figures and tabs.

import { path } from "../lib/api.js";
import { command, duration, number, reasonsIn } from "../lib/format.js";
import { serviceChanged, useResource } from "../lib/resource.js";
import { link, linkWith, replace, whole } from "../lib/route.js";
import { html, useEffect } from "../lib/view.js";
import { ActionButton } from "../parts/action.js";
import { Bar, Card, Count, Heading, Health, Loaded, SameInCli, State, Tabs, Tile, nodeLink, serviceLink, toneOf } from "../parts/basics.js";
import { Failure, Log } from "../parts/log.js";
import { Choice, EndedReplicas, Filters, PAGE_ROWS, Pager, Table, addressesOf, pageOffset, replicaDetail } from "../parts/table.js";
import { Usage } from "../parts/usage.js";
import { EventTable, useEvents } from "./events.js";
import { serviceActions } from "./service_actions.js";
import { RolloutTab, VersionsTab, rolloutParts } from "./service_versions.js";
import { WhyTab, failingCount } from "./service_why.js";

/** Maximum replicas whose output the API merges. */
const LOG_REPLICAS_MAX = 100;
/** Minutes of output to show at first, keyed by the CLI's spelling. */
const PERIODS = new Map([["1m", 1], ["15m", 15], ["1h", 60], ["24h", 1440], ["all", 0]]);

const PHASES = { rolling: "Rolling out", rolling_back: "Rolling back", rolled_back: "Rolled back", held: "Held" };

const NAMES_REPLICA = /\b[a-z0-9-]+\.(\d+) on /;

const replicaKey = ({ slot, fence }) => `${slot} ${fence}`;
const NAME = { name: "Replica", isName: true, cell: ({ name }) => name };
const NODE = { name: "Node", cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) };
const VERSION = { name: "Version", kind: "number wide", cell: ({ version }) => version };

function ReplicasTab({ service: { name, replicas, former, counts, total, next_offset, pending }, query }) {
  const columns = [
    NAME,
    { name: "State", cell: ({ state }) => html`<${State} state=${state} />` },
    NODE,
    VERSION,
    { name: "For", kind: "number muted wide", cell: ({ since_ms_ago }) => duration(since_ms_ago) },
    { name: "Restarts", kind: "number wide", cell: ({ restarts }) => number(restarts) },
    { name: "Detail", kind: "text", cell: replicaDetail },
    { name: "Output", kind: "tight", cell: ({ slot }) => serviceLink(name, { tab: "logs", slot }, "Logs") },
  ];
  const states = Object.entries(counts).filter(([state, count]) => count || state === query.state);
  return html`
    ${(states.length > 1 || query.state) && html`<${Filters} name="state" label="State"
      choices=${[["", "All"], ...states.map(([state, count]) => [state, html`<${State} state=${state} />`, count])]} />`}
    <${Card}>
      <${Table} label="Replicas" columns=${columns} rows=${replicas} rowKey=${replicaKey}>
        ${query.state ? "No replica is in this state." : pending ? "No replica has a node." : "No replicas."}
      <//>
      <${Pager} total=${total} next=${next_offset} />
    <//>
    <${EndedReplicas} replicas=${former} subject=${NAME} />
    <${SameInCli} text=${command("service", "ps", name)} />`;
}

function EndpointsTab({ service: { name, replicas, total, next_offset } }) {
  const columns = [NAME, { name: "Address", cell: addressesOf }, NODE, VERSION];
  return html`
    <${Card}>
      <${Table} label="Endpoints" columns=${columns} rows=${replicas.filter((one) => one.is_endpoint)} rowKey=${replicaKey}>
        No replica takes requests.
      <//>
      <${Pager} total=${total} next=${next_offset} />
    <//>
    <${SameInCli} text=${command("service", "endpoints", name)} />`;
}

function LogsTab({ service: { name, replicas, total }, query }) {
  const isLarge = total > LOG_REPLICAS_MAX;
  const slot = whole(query.slot) ?? (isLarge ? replicas[0]?.slot : null);
  const previous = query.previous === "true";
  const since = PERIODS.has(query.since) ? query.since : previous ? "all" : "15m";
  const slots = [...new Set([...replicas.map((one) => one.slot), slot ?? []].flat())].sort((a, b) => a - b);
  const controls = html`
    <${Choice} name="slot" label="Replica" value=${slot ?? ""}
      choices=${[...(isLarge ? [] : [["", "All replicas"]]), ...slots.map((one) => [one, `${name}.${one}`])]} />
    <${Choice} name="since" label="Period" value=${since}
      choices=${[...PERIODS].map(([word, minutes]) => [word, minutes ? `Last ${word.replace("m", " min").replace("h", " h")}` : "All that is kept"])} />
    <label class="check">
      <input type="checkbox" checked=${previous} onChange=${() => replace(linkWith({ previous: previous ? null : true }))} />Ended replicas
    </label>`;
  const options = [slot != null && ["--replica", slot], since !== "all" && ["--since", since], previous ? "--previous" : "-f"];
  return html`
    <${Log} path=${path`services/${name}/logs`} query=${{ slot, previous: previous || null }} lastMs=${PERIODS.get(since) * 60000} controls=${controls}>
      ${since === "all" ? "No output." : html`No output in this period. <a href=${linkWith({ since: "all" })}>Show all that is kept</a>.`}
    <//>
    <${SameInCli} text=${command("service", "logs", name, options)} />`;
}

function EventsTab({ service: { name } }) {
  const events = useEvents({ service: name, limit: PAGE_ROWS });
  return html`<${Card} title="Events" aside=${html`<a href=${link(["events"], { service: name })}>All of this service</a>`}>
    <${EventTable} events=${events} hasSubject=${false} isFull />
  <//>`;
}

const TABS = new Map([
  ["replicas", ["Replicas", ReplicasTab]],
  ["usage", ["Usage", ({ service }) => html`<${Usage} name=${service.name} noun="Replica" />`]],
  ["endpoints", ["Endpoints", EndpointsTab]],
  ["why", ["Why", WhyTab]],
  ["rollout", ["Rollout", RolloutTab]],
  ["logs", ["Logs", LogsTab]],
  ["versions", ["Versions", VersionsTab]],
  ["events", ["Events", EventsTab]],
]);

function Figures({ service }) {
  const { wanted, version, phase, paused, pending, endpoints, counts, publish } = service;
  const ready = service.serving;
  const parts = rolloutParts(service);
  const states = Object.entries(counts).filter(([state, count]) => count && state !== "healthy");
  const others = [...states, ...(pending ? [["without a node", pending]] : [])].map(([state, count]) => `${number(count)} ${state}`);
  const rollout = phase === "done" ? "Rolled out" : `${paused ? "Paused" : PHASES[phase]}: ${number(parts[0][1])} of ${number(wanted)} healthy`;
  const takers = endpoints > ready ? `Includes ${number(endpoints - ready)} not ready` : "Replicas that take requests";
  return html`<div class="tiles">
    <${Tile} title="Replicas ready" value=${ready} of=${wanted} note=${others.join(", ")}><${Bar} parts=${[["ok", ready]]} total=${wanted} /><//>
    <${Tile} title="Version" value=${String(version)} note=${rollout}><${Bar} parts=${parts} total=${wanted} /><//>
    <div class="wide tiles"><${Tile} title="Endpoints" value=${endpoints} note="${takers}${publish.length > 0 ? `. Published: ${publish.join(", ")}` : ""}" /></div>
  </div>`;
}

/** Return the replica that a reason such as `web.0 on w1: exit code 1` is about. That replica may have ended. */
function blamedBy(reason, { replicas, former, version, abandoned_version, phase }) {
  const slot = whole(reason?.match(NAMES_REPLICA)[1]);
  const inSlot = (replica) => replica.slot === slot;
  const failedVersion = phase === "held" ? version : abandoned_version;
  const current = replicas.find(inSlot);
  const wasReplaced = (replica) => current?.restarts === 0 && replica.stop_cause === "failed";
  const ended = former.findLast((replica) => (slot == null || inSlot(replica)) && (replica.version === failedVersion || wasReplaced(replica)));
  return replicas.find((replica) => inSlot(replica) && replica.state !== "healthy") ?? ended ?? current ?? (slot == null ? null : { slot });
}

function Cause({ service, tab }) {
  const { name, health, pending, waiting, phase } = service;
  const { reason, advice } = service.verdict;
  if (["ok", "stopped"].includes(health) || !reason) return null;
  const isStuck = pending > 0 || failingCount(service) > 0;
  const detail = isStuck || waiting || phase === "done" ? "why" : "rollout";
  const reasons = reasonsIn(reason);
  const ofReplica = reasons.find((text) => NAMES_REPLICA.test(text));
  const isFailure = health === "failed" || (ofReplica && ["down", "degraded"].includes(health));
  const blamed = isFailure && blamedBy(ofReplica, service);
  // The first reason has the figures, and the others explain them.
  const cause = ofReplica ?? reasons[1] ?? reasons[0];
  const next = blamed
    ? command("service", "logs", name, "--replica", blamed.slot, blamed.fence && !blamed.state && "--previous")
    : (advice?.[0]?.command ?? (pending > 0 && command("service", "ps", name, "--why")));
  return html`<${Failure} tone=${toneOf(health)} cause=${cause} reasons=${reasons.filter((text) => text !== cause)} command=${next}
    output=${blamed && tab !== "logs" && { path: path`services/${name}/logs`, query: { slot: blamed.slot, fence: blamed.fence } }}>
    ${tab !== detail && serviceLink(name, { tab: detail }, "Details")}
  <//>`;
}

export function ServicePage({ name, query }) {
  const tab = TABS.has(query.tab) ? query.tab : "replicas";
  const rows = {
    replicas: { state: query.state, offset: pageOffset() },
    endpoints: { endpoints: true, offset: pageOffset() },
  };
  const resource = useResource(path`dashboard/services/${name}`, { query: { ...rows[tab], limit: PAGE_ROWS }, changed: serviceChanged(name) });
  const service = resource.data;
  // Jobs and services share a namespace, and a node's replicas and most events do not say which kind they mean.
  const job = useResource(resource.problem && !resource.problem.isPassing ? path`jobs/${name}` : null, { query: { max_lanes: 1 }, isFixed: true }).data;
  useEffect(() => void (job && replace(link(["jobs", name], { tab: tab === "logs" ? tab : null, run: query.run }))), [job]);
  const tabs = [...TABS].map(([value, [label]]) => [value, label, value === "why" && html`<${Count} count=${service?.pending} tone="warn" />`]);
  return html`
    <${Heading} parent="Services" title=${name} state=${service && html`<${Health} kind="service" health=${service.health} />`}>
      ${service && serviceActions(service).map((action) => html`<${ActionButton} key=${action.verb} action=${action} />`)}
    <//>
    <${Loaded} resource=${resource}>${() => html`
      <${Cause} service=${service} tab=${tab} />
      <${Figures} service=${service} />
      <${Tabs} label="Views of ${name}" tabs=${tabs} chosen=${tab} />
      <${TABS.get(tab)[1]} service=${service} query=${query} />`}
    <//>`;
}
