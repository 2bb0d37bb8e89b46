// The named volumes, and the data that workers have found on their disks.

import { bytes, command, words } from "../lib/format.js";
import { useResource } from "../lib/resource.js";
import { qualified } from "../lib/route.js";
import { html } from "../lib/view.js";
import { Card, Heading, Loaded, SameInCli, When, nodeLink, serviceLink } from "../parts/basics.js";
import { Pager, Search, Table, pageOf } from "../parts/table.js";

/** Measuring makes the workers walk through all files. */
const MEASURE_MS = 60000;

const stateOf = (one) => (one.is_missing ? "missing" : one.state);
const needsAttention = (one) => ["missing", "found"].includes(stateOf(one));
const keyOf = (one) => `${one.project} ${one.name} ${one.copy_id ?? ""} ${one.node_id}`;

const users = ({ project, users = [] }) => users.map((name, at) => html`${at > 0 && ", "}${serviceLink(qualified(project, name))}`);

/** `measured` has the workers' responses by `keyOf`; without it, there are no sizes. */
export function VolumeTable({ rows, measured, children }) {
  const size = (one) => measured.get(keyOf(one))?.size_bytes;
  const columns = [
    { name: "Name", isName: true, cell: ({ name, shared }) => html`${name} ${shared && html`<span class="chip">shared</span>`}` },
    measured && { name: "Project", kind: "wide", cell: ({ project }) => project },
    { name: "Used by", kind: "text named", cell: users },
    { name: "Node", cell: ({ node, node_id }) => (node ? nodeLink(node_id, node) : `${node_id} (removed)`) },
    { name: "State", cell: (one) => (needsAttention(one) ? html`<strong>${stateOf(one)}</strong>` : words(stateOf(one))) },
    measured && { name: "Size", kind: "number", cell: (one) => (size(one) == null ? "–" : bytes(size(one))) },
    { name: "Created", kind: "muted wide", cell: ({ created_ms }) => html`<${When} ms=${created_ms} />` },
    measured && { name: "Detail", kind: "text", cell: (one) => measured.get(keyOf(one))?.detail },
  ];
  return html`<${Table} label="Volumes" columns=${columns} rows=${rows} rowKey=${keyOf}>${children}<//>`;
}

const all = ({ items = [], found = [] } = {}) => [...items, ...found];

export function VolumesPage({ query: { q = "" } }) {
  const volumes = useResource("volumes", { ageMs: 2000 });
  const sizes = useResource("volumes", { query: { sizes: true }, ageMs: MEASURE_MS });
  const measured = new Map(all(sizes.data).map((one) => [keyOf(one), one]));
  return html`
    <${Heading} title="Volumes" />
    <div class="row"><${Search} name="q" label="Filter by name" /></div>
    <${Card}><${Loaded} resource=${volumes}>${(data) => {
      const matching = all(data).filter(({ name }) => name.includes(q));
      const { rows, total, next } = pageOf(matching.sort((one, other) => needsAttention(other) - needsAttention(one)));
      return html`
        <${VolumeTable} rows=${rows} measured=${measured}>
          ${q ? "No volume matches this filter." : html`No named volumes. A service declares them with <code>volumes</code>.`}
        <//>
        <${Pager} total=${total} next=${next} />`;
    }}<//><//>
    <${SameInCli} text=${command("volume", "ls")} />`;
}
