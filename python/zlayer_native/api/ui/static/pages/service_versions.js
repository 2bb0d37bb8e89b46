// A service's versions: the rollout between them, and their differences.

import { path } from "../lib/api.js";
import { command, dateTime, number } from "../lib/format.js";
import { useResource } from "../lib/resource.js";
import { linkWith, whole } from "../lib/route.js";
import { html } from "../lib/view.js";
import { ActionButton, canOperate } from "../parts/action.js";
import { Card, Loaded, Meter, Note, SameInCli, State, When } from "../parts/basics.js";
import { Choice, Table } from "../parts/table.js";
import { rollBack } from "./service_actions.js";
import { Needs, Waits } from "./service_why.js";

const newestFirst = (versions) => [...versions].sort((a, b) => b.version - a.version);

/** Return the parts of a rollout's bar: healthy and starting replicas of the wanted version, then all others. */
export function rolloutParts({ by_version, version }) {
  const { replicas = 0, healthy = 0 } = by_version.find((one) => one.version === version) ?? {};
  const all = by_version.reduce((sum, one) => sum + one.replicas, 0);
  return [["ok", healthy], ["busy", replicas - healthy], ["idle", all - replicas]];
}

export function RolloutTab({ service }) {
  const running = new Map(service.by_version.map((one) => [one.version, one]));
  function replicas({ version }) {
    const one = running.get(version);
    if (!one) return html`<span class="muted">None</span>`;
    return html`<${Meter} parts=${[["ok", one.healthy], ["busy", one.replicas - one.healthy]]} total=${service.wanted}>
      ${number(one.healthy)} of ${number(one.replicas)} healthy
    <//>`;
  }
  const { waiting } = service;
  const marks = new Map([[service.version, "wanted"], [service.abandoned_version, "rolled back"], [waiting?.version, waiting?.failed ? "not started" : "waiting"]]);
  const mayReturnTo = ({ version }) => service.intent === "run" && !marks.has(version);
  const columns = [
    { name: "Version", isName: true, cell: ({ version }) => html`
      <a href=${linkWith({ tab: "versions", to: version })}>Version ${version}</a> ${marks.has(version) && html`<span class="chip">${marks.get(version)}</span>`}` },
    { name: "Replicas", cell: replicas },
    service.versions.some((one) => one.note) && { name: "Message", kind: "text", cell: ({ note }) => html`<${Note} ...${note} />` },
    { name: "Applied", kind: "muted wide", cell: ({ at_ms }) => html`${dateTime(at_ms)} (<${When} ms=${at_ms} />)` },
    { name: "By", kind: "muted wide", cell: ({ by }) => by },
    canOperate() && { name: "Action", kind: "tight", cell: (one) => mayReturnTo(one) && html`<${ActionButton} action=${rollBack(service, one.version)} />` },
  ];
  return html`
    <${Card} title="Rollout" aside=${html`<${State} state=${service.paused ? "paused" : service.phase} />`}>
      <${Table} label="Versions" columns=${columns} rows=${newestFirst(service.versions)} rowKey=${({ version }) => version} />
    <//>
    <${Needs} awaited=${waiting?.awaited} />
    <${Waits} waits=${service.waits} />`;
}

/** Return `[key, value]` of each setting, such as `["update.parallel", "1"]`; empty ones are left out. */
export function settings(value, key = "") {
  if (value === null || (Array.isArray(value) && !value.length)) return [];
  if (typeof value !== "object" || Array.isArray(value)) return [[key, JSON.stringify(value)]];
  return Object.entries(value).flatMap(([name, inner]) => settings(inner, key ? `${key}.${name}` : name));
}

export const Settings = ({ spec }) => html`<pre class="document">${settings(spec).map(([key, value]) => `${key}: ${value}\n`)}</pre>`;

function Difference({ before, after }) {
  const [old, fresh] = [before, after].map((spec) => new Map(settings(spec)));
  const changed = [...new Set([...fresh.keys(), ...old.keys()])].filter((key) => old.get(key) !== fresh.get(key));
  if (!changed.length) return html`<p class="empty">The settings are the same. A restart or a changed secret also creates a version.</p>`;
  return html`<div class="diff">${changed.map((key) => html`
    ${old.has(key) && html`<div class="bad">- ${key}: ${old.get(key)}</div>`}
    ${fresh.has(key) && html`<div class="ok">+ ${key}: ${fresh.get(key)}</div>`}`)}
  </div>`;
}

export function VersionsTab({ service: { name, versions, version }, query }) {
  const numbers = newestFirst(versions).map((one) => one.version);
  const to = whole(query.to) ?? version;
  const from = whole(query.from) ?? numbers.find((one) => one < to) ?? numbers.find((one) => one !== to);
  const useVersion = (one) => useResource(one == null ? null : path`services/${name}/versions/${one}`, { isFixed: true });
  const [before, after] = [useVersion(from), useVersion(to)];
  const choices = numbers.map((one) => [one, `Version ${one}`]);
  const pickers = html`<${Choice} name="from" label="From version" choices=${choices} value=${from} /> to
    ${" "}<${Choice} name="to" label="To version" choices=${choices} value=${to} />`;
  return html`
    ${from != null && html`<${Card} title="Changes" aside=${pickers}>
      <${Loaded} resource=${before}>${({ spec }) => after.data && html`<${Difference} before=${spec} after=${after.data.spec} />`}<//>
    <//>`}
    <${Card} title="Settings of version ${to}" aside=${html`<${Note} ...${versions.find((one) => one.version === to)?.note} />`}><${Loaded} resource=${after}>${({ spec }) => html`<${Settings} spec=${spec} />`}<//><//>
    <${SameInCli} text=${command("service", "inspect", name)} />`;
}
