// All applications, and one of them with its releases, services and jobs, routes and volumes.

import { everyProject, path, request } from "../lib/api.js";
import { allOption, command, counted, reasonsIn } from "../lib/format.js";
import { serviceChanged, servicesChanged, useResource } from "../lib/resource.js";
import { link, project, shownName } from "../lib/route.js";
import { html } from "../lib/view.js";
import { ActionButton, caller, canOperate } from "../parts/action.js";
import { Card, Heading, Health, Loaded, Note, Reason, SameInCli, State, When, toneOf } from "../parts/basics.js";
import { Failure } from "../parts/log.js";
import { Pager, Search, Table, addressesOf, pageOf } from "../parts/table.js";
import { RouteTable } from "./routes.js";
import { VolumeTable } from "./volumes.js";

const changed = (update) => servicesChanged(update) || update.jobs || update.events.some(({ kind }) => kind === "application_changed");
const health = ({ verdict }, kind = "service") => html`<${Health} kind=${kind} health=${verdict.health} />`;
const byName = ({ name }) => name;

const COLUMNS = [
  { name: "Name", isName: true, cell: ({ name }) => html`<a href=${link(["applications", name])}>${shownName(name)}</a>` },
  { name: "Health", cell: health },
  { name: "Release", kind: "number", cell: ({ release }) => release.number },
  { name: "Message", kind: "text wide", cell: ({ release }) => html`<${Note} ...${release} />` },
  { name: "Applied", kind: "muted wide", cell: ({ release }) => html`<${When} ms=${release.at_ms} />` },
  { name: "Has", kind: "muted wide", cell: ({ services, jobs }) => `${counted(services, "service")}, ${counted(jobs, "job")}` },
  { name: "Status", kind: "text", cell: (one) => html`<${Reason} of=${one} />` },
];

export function ApplicationsPage({ query: { q = "" } }) {
  const applications = useResource("applications", { query: everyProject, changed });
  return html`
    <${Heading} title="Applications" />
    <div class="row"><${Search} name="q" label="Filter by name" /></div>
    <${Card}><${Loaded} resource=${applications}>${({ items }) => {
      const matching = items.filter(({ name }) => shownName(name).includes(q));
      const { rows, ...pager } = pageOf(matching.sort((one, other) => other.verdict.alarm - one.verdict.alarm));
      return html`
        <${Table} label="Applications" columns=${COLUMNS} rows=${rows} rowKey=${byName}>
          ${q ? "No application matches this filter." : html`No applications yet. Release one with <code>zlayerd apply -f FOLDER --app NAME</code>.`}
        <//>
        <${Pager} ...${pager} />`;
    }}<//><//>
    <${SameInCli} text=${command("app", "ls", allOption())} />`;
}

/** The request names the release, so that a concurrent release does not change what the user confirmed. */
const rollBack = (name, to) => ({
  verb: "Roll back",
  title: `Roll ${name} back to release ${to}?`,
  text: "All its services return to their versions of that release. Jobs do not run again, and nothing is undone in a volume.",
  isHarmful: true,
  command: () => command("app", "rollback", name, "--to", to),
  async run() {
    const { release, notes } = await request(path`applications/${name}/rollback`, { method: "POST", body: { to } });
    return [release ? `Rolling ${name} back to release ${to}.` : "Nothing was changed.", ...notes].join(" ");
  },
});

const logsOf = (name, { kind, run }, text, previous) => html`<a href=${link([`${kind}s`, name], { tab: "logs", run, previous })}>${text}</a>`;

/** A failed release links to the logs of the service that failed, and of its jobs. */
function Outcome({ state, reason, failed, parts, rollback_of, returned_to }) {
  const suspects = state === "failed" ? parts.filter(({ name, run, changed }) => name === failed || (run && changed)) : [];
  const words = [rollback_of && `Rollback to release ${rollback_of}`, reason, returned_to && `returned to release ${returned_to}`];
  return html`${words.filter(Boolean).join("; ")}
    <div class="row">${suspects.map((part) => logsOf(part.name, part, html`<u>Logs of ${part.name}</u>`, part.run ? null : true))}</div>`;
}

function Releases({ name, current, rollback_to, releases }) {
  const mayReturnTo = ({ number, state }) => state === "succeeded" && (number < current || number === rollback_to);
  const columns = [
    { name: "Release", isName: true, kind: "tight", cell: ({ number }) => html`Release ${number} ${number === current && html`<span class="chip">current</span>`}` },
    { name: "State", kind: "tight", cell: ({ state }) => html`<${State} state=${state} />` },
    { name: "Message", kind: "text", cell: (one) => html`<${Note} ...${one} />` },
    { name: "Changed", kind: "text muted wide", cell: ({ parts }) => parts.filter((part) => part.changed).map(byName).join(", ") },
    { name: "Outcome", kind: "text", cell: Outcome },
    { name: "Applied", kind: "tight muted wide", cell: ({ at_ms, owner }) => html`<${When} ms=${at_ms} />${owner && ` by ${owner}`}` },
    canOperate() && { name: "Action", kind: "tight", cell: (one) => mayReturnTo(one) && html`<${ActionButton} action=${rollBack(name, one.number)} />` },
  ];
  return html`<${Card} title="Releases"><${Table} label="Releases" columns=${columns} rows=${releases} rowKey=${({ number }) => number} /><//>`;
}

const STANDINGS = { changed: "changed since the release", left_over: "no longer in the files", missing: "removed" };

const ENDPOINTS_SHOWN = 3;

/** Its `key` has to change with the version. */
function MemberImage({ name, kind, version }) {
  const [source, query] = kind === "job" ? [path`jobs/${name}`, { max_lanes: 1 }] : [path`services/${name}/versions/${version}`];
  const image = useResource(source, { query, isFixed: true }).data?.spec.image;
  return image && html`<code>${image}</code>`;
}

function MemberAddresses({ name }) {
  const query = { endpoints: true, limit: ENDPOINTS_SHOWN };
  const { replicas = [], total = 0, publish } = useResource(path`dashboard/services/${name}`, { query, changed: serviceChanged(name) }).data ?? {};
  const more = total - replicas.length;
  return html`${publish?.map((port) => html`<div><code>${port}</code> published</div>`)}${replicas.map(addressesOf)}${more > 0 && html`<a href=${link(["services", name], { tab: "endpoints" })}>${counted(more, "more endpoint")}</a>`}`;
}

const MEMBER_COLUMNS = [
  { name: "Name", isName: true, kind: "tight", cell: ({ name, kind }) => html`<a href=${link([`${kind}s`, name])}>${name}</a>` },
  { name: "Kind", kind: "tight muted wide", cell: ({ kind }) => kind },
  { name: "Health", kind: "tight", cell: (one) => health(one, one.kind) },
  { name: "Version", kind: "tight number wide", cell: ({ version }) => version },
  { name: "Image", kind: "text named", cell: (one) => one.version && html`<${MemberImage} key=${one.version} ...${one} />` },
  { name: "Address", kind: "tight", cell: ({ name, kind, version }) => version && kind === "service" && html`<${MemberAddresses} name=${name} />` },
  { name: "Status", kind: "text", cell: (one) => html`${STANDINGS[one.standing] && html`<span class="chip">${STANDINGS[one.standing]}</span>`}<${Reason} of=${one} />` },
  { name: "Output", kind: "tight", cell: (one) => one.version && logsOf(one.name, one, "Logs") },
];

/** If the newest release has failed, the output is that of its job or service that failed. */
function Cause({ name, verdict, releases }) {
  const [cause, ...reasons] = reasonsIn(verdict.reason);
  const newest = releases.toSorted((a, b) => b.number - a.number)[0];
  const part = newest?.state === "failed" && newest.parts.find((member) => member.name === newest.failed);
  const isJob = part?.kind === "job";
  const next = part ? command(part.kind, "logs", part.name, isJob ? part.run && ["--run", part.run] : "--previous") : verdict.advice?.[0]?.command;
  return html`<${Failure} tone=${toneOf(verdict.health)} cause=${cause} reasons=${reasons} command=${next}
    output=${part && { path: path`${part.kind}s/${part.name}/logs`, query: isJob ? { run: part.run } : { previous: true } }} />`;
}

export function ApplicationPage({ name }) {
  const resource = useResource(path`applications/${name}`, { changed });
  const app = resource.data;
  // Without a project, the list of volumes has those of all projects.
  const own = project ?? caller.value?.project ?? "default";
  const isMember = (other) => app.members.some((one) => one.name === other);
  const routes = useResource("routes", { changed }).data?.items.filter(({ service }) => app && isMember(service));
  const volumes = useResource("volumes", { changed }).data?.items.filter((one) => app && one.project === own && [one.service, ...(one.users ?? [])].some(isMember));
  return html`
    <${Heading} parent="Applications" title=${name} state=${app && health(app)}>
      <${ActionButton} action=${app?.rollback_to && rollBack(name, app.rollback_to)} />
    <//>
    <${Loaded} resource=${resource}>${() => html`
      ${app.verdict.reason && html`<${Cause} ...${app} name=${name} />`}
      <${Card} title="Services and jobs"><${Table} label="Services and jobs" columns=${MEMBER_COLUMNS} rows=${app.members} rowKey=${byName}>None.<//><//>
      <${Releases} ...${app} name=${name} />
      ${routes?.length > 0 && html`<${Card} title="Routes"><${RouteTable} rows=${routes} /><//>`}
      ${volumes?.length > 0 && html`<${Card} title="Volumes"><${VolumeTable} rows=${volumes} /><//>`}
      <${SameInCli} text=${command("app", "status", name)} />`}
    <//>`;
}
