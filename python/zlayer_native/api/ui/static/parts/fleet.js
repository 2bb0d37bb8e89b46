// The whole fleet: one square for each node, and the GPUs.

import { path } from "../lib/api.js";
import { counted, inState, sum } from "../lib/format.js";
import { fleet, letterOf } from "../lib/live.js";
import { useResource } from "../lib/resource.js";
import { go, link } from "../lib/route.js";
import { useStore } from "../lib/store.js";
import { html, useEffect, useMemo, useState } from "../lib/view.js";
import { ofNode } from "./action.js";
import { Bar, Meter, State, Tile, serviceLink, toneOf } from "./basics.js";
import { Cells } from "./cells.js";

const STATES = { R: "Ready", S: "Suspect", U: "Unreachable", D: "Draining", C: "Cordoned", L: "Left" };
/** Milliseconds that the pointer rests on a node before its name is fetched. */
const REST_MS = 120;

/** A node's state as the stream has it, which is newer than any list. */
export function NodeState({ node }) {
  const state = STATES[letterOf(node.id)] ?? node.state ?? "Unknown";
  return html`<${State} state=${state} />`;
}

function Pointed({ id, letter }) {
  const [rested, setRested] = useState(null);
  useEffect(() => {
    const timer = setTimeout(() => setRested(id), REST_MS);
    return () => clearTimeout(timer);
  }, [id]);
  const { data: node } = useResource(rested === id ? path`cluster/nodes/${id}` : null, { isFixed: true });
  return html`<${State} state=${STATES[letter]} /><b>${node?.name ?? `node ${id}`}</b>
    ${node && html`<span class="muted">${counted(node.replicas, "replica")}</span>`}`;
}

export const NoNodes = () => html`No nodes yet. Run <code>zlayerd token create</code>, and start a worker with that token.`;

export function FleetMap({ height }) {
  const { ids, letters } = useStore(fleet);
  const [tones, counts] = useMemo(() => {
    const tones = Object.fromEntries(Object.entries(STATES).map(([letter, state]) => [letter, toneOf(state)]));
    const counts = {};
    for (const letter of letters) counts[letter] = (counts[letter] ?? 0) + 1;
    return [letters.map((letter) => tones[letter] ?? "idle"), counts];
  }, [letters]);
  if (!ids.length) return html`<p class="empty"><${NoNodes} /></p>`;
  return html`<${Cells} tones=${tones} height=${height} label="Map of ${counted(ids.length, "node")}"
    open=${(index) => go(link(["nodes", ids[index]]))}
    describe=${(index) => html`<${Pointed} id=${ids[index]} letter=${letters[index]} />`}>
    ${Object.entries(STATES).filter(([letter]) => counts[letter]).map(([letter, state]) => html`
      <${State} state=${state}>${inState(counts[letter], state)}<//>`)}
  <//>`;
}

// GPUs, and the services and jobs that hold them.

const HOLDERS_SHOWN = 5;

const isGpu = ({ kind }) => kind === "gpu";
/** `held` is a list of `[name, thousandths of a GPU]`. */
const inUse = (held) => sum(held.map(([, share]) => share)) / 1000;

/** Another project's work is listed as `project NAME`, and has no page. */
const holder = (name) => (name.includes(" ") ? name : serviceLink(name));

function Holders({ held, most = HOLDERS_SHOWN }) {
  const shown = held.toSorted((a, b) => b[1] - a[1]).slice(0, most);
  return html`${shown.map(([name, share], index) => html`${index > 0 && ", "}${holder(name)}${`\u00a0${share / 1000}`}`)}${held.length > most && ` and ${held.length - most} more`}`;
}

export const gpuCount = (node) => node.inventory?.devices?.filter(isGpu).length ?? 0;

/** A node's reserved GPUs, and the `most` largest of their holders. */
export function NodeGpus({ node, most }) {
  const uses = Map.groupBy(node.devices_in_use?.filter(isGpu) ?? [], ({ holder }) => ofNode(holder));
  const held = [...uses].map(([name, own]) => [name, sum(own.map(({ thousandths }) => thousandths))]);
  return html`<${Meter} parts=${[["busy", inUse(held)]]} total=${gpuCount(node)}>${inUse(held)} of ${gpuCount(node)}<//>
    <div class="holders"><${Holders} held=${held} most=${most} /></div>`;
}

/** The cluster's GPUs, as its status has them. */
export function GpuTile({ gpus }) {
  const held = Object.entries(gpus.held);
  return html`<${Tile} title="GPUs reserved" value=${String(inUse(held))} of=${gpus.total} note=${html`<${Holders} held=${held} />`}>
    <${Bar} parts=${[["busy", inUse(held)]]} total=${gpus.total} />
  <//>`;
}
