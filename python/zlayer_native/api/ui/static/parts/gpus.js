// GPUs, and the services and jobs that hold them.

import { sum } from "../lib/format.js";
import { html } from "../lib/view.js";
import { ofNode } from "./action.js";
import { Bar, Meter, Tile, serviceLink } from "./basics.js";

const HOLDERS_SHOWN = 5;

const isGpu = ({ kind }) => kind === "gpu";
/** `held` is a list of `[name, thousandths of a GPU]`. */
const inUse = (held) => sum(held.map(([, share]) => share)) / 1000;

/** Another project's work comes as `project NAME`, and has no page. */
const holder = (name) => (name.includes(" ") ? name : serviceLink(name));

function Holders({ held, most = HOLDERS_SHOWN }) {
  const shown = held.toSorted((a, b) => b[1] - a[1]).slice(0, most);
  return html`${shown.map(([name, share], index) => html`${index > 0 && ", "}${holder(name)}${`\u00a0${share / 1000}`}`)}${held.length > most && ` and ${held.length - most} more`}`;
}

export const gpuCount = (node) => node.inventory?.devices?.filter(isGpu).length ?? 0;

/** A node's GPUs in use, and the `most` largest of their holders. */
export function NodeGpus({ node, most }) {
  const uses = Map.groupBy(node.devices_in_use?.filter(isGpu) ?? [], ({ holder }) => ofNode(holder));
  const held = [...uses].map(([name, own]) => [name, sum(own.map(({ thousandths }) => thousandths))]);
  return html`<${Meter} parts=${[["busy", inUse(held)]]} total=${gpuCount(node)}>${inUse(held)} of ${gpuCount(node)}<//>
    <div class="holders"><${Holders} held=${held} most=${most} /></div>`;
}

/** The cluster's GPUs, as its status has them. */
export function GpuTile({ gpus }) {
  const held = Object.entries(gpus.held);
  return html`<${Tile} title="GPUs in use" value=${String(inUse(held))} of=${gpus.total} note=${html`<${Holders} held=${held} />`}>
    <${Bar} parts=${[["busy", inUse(held)]]} total=${gpus.total} />
  <//>`;
}
