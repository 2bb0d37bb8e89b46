// Draining and cordoning, of one node or several.

import { path, request } from "../lib/api.js";
import { command, counted } from "../lib/format.js";
import { shownName } from "../lib/route.js";
import { html, useEffect, useState } from "../lib/view.js";
import { canOperateCluster } from "../parts/action.js";
import { Notice } from "../parts/basics.js";

/** Maximum replicas in a drain's preview. */
const NAMED_MAX = 8;

/** Return an action that sends `body(values)` by PUT to `part` of each node, and stops at the first failure. */
function change(nodes, { verb, done, part, body, options = () => [], fields = [], ...rest }) {
  const whom = nodes.length === 1 ? nodes[0].name : counted(nodes.length, "node");
  const count = { name: "count", label: `Type ${nodes.length} to confirm`, required: true, pattern: String(nodes.length), inputmode: "numeric" };
  return {
    ...rest,
    verb,
    title: `${verb} ${whom}?`,
    fields: [...fields, nodes.length > 1 && count],
    command: (values) => command("node", verb.toLowerCase(), nodes.map((node) => node.name), options(values)),
    async run(values) {
      for (const [index, node] of nodes.entries()) {
        await request(path`cluster/nodes/${node.id}/${part}`, { method: "PUT", body: body(values) }).catch((problem) => {
          if (nodes.length > 1) problem.message = `stopped at ${node.name}, after ${counted(index, "node")}: ${problem.message}`;
          throw problem;
        });
      }
      return `${done} ${whom}.`;
    },
  };
}

/** Return the drain options. `force` takes precedence. */
const drainMode = ({ force, keepServing }) => ({ force, keep_serving: keepServing && !force });

/** The replicas for which a drain finds no other node. */
function DrainPreview({ nodes, values }) {
  const [{ items = [], omitted = 0, problem }, setPreview] = useState({});
  useEffect(() => {
    let isCurrent = true;
    request("cluster/drain-preview", { method: "POST", body: { nodes: nodes.map(({ id }) => id), ...drainMode(values) } })
      .catch((problem) => ({ problem }))
      .then((preview) => isCurrent && setPreview(preview));
    return () => void (isCurrent = false);
  }, [values.force, values.keepServing]);
  if (problem) return html`<${Notice} tone="warn">Can't tell which replicas will be down: ${problem.message}<//>`;
  const more = items.length + omitted - NAMED_MAX;
  return items.length > 0 && html`<${Notice} tone=${items[0].down ? "bad" : "warn"}>
    ${items.slice(0, NAMED_MAX).map(({ service, slot, node_name, down, text }) =>
      html`<div>${shownName(service)}.${slot} on ${node_name} ${down ? "will be down" : "holds up the drain"}: ${text}.</div>`)}
    ${more > 0 && html`<div>And ${more} more.</div>`}
  <//>`;
}

const drain = (nodes) => change(nodes, {
  verb: "Drain",
  done: "Draining",
  text: "Replicas move to other nodes, and no new ones are placed here. One that must stop first, such as a singleton, is down while it moves.",
  isHarmful: true,
  part: "drain",
  fields: [
    { name: "reason", label: "Reason (optional)", maxlength: 200 },
    { name: "keepServing", label: "Keep serving: wait for replicas that have no other place", type: "checkbox", value: true },
    { name: "force", label: "Stop replicas at once, without waiting for replacements", type: "checkbox", value: false },
  ],
  preview: (values) => html`<${DrainPreview} nodes=${nodes} values=${values} />`,
  body: (values) => ({ draining: true, reason: values.reason, ...drainMode(values) }),
  options: ({ reason, force, keepServing }) => [reason && ["--reason", reason], force ? "--force" : !keepServing && "--allow-downtime"],
});

const undrain = (nodes) => change(nodes, {
  verb: "Undrain",
  done: "Stopped draining",
  text: "New replicas may be placed here again. Those that have moved stay where they are.",
  part: "drain",
  body: () => ({ draining: false }),
});

const cordon = (nodes) => change(nodes, {
  verb: "Cordon",
  done: "Cordoned",
  text: "No new replicas are placed here. Those that run here keep running.",
  part: "cordon",
  body: () => ({ cordoned: true }),
});

const uncordon = (nodes) => change(nodes, {
  verb: "Uncordon",
  done: "Uncordoned",
  text: "New replicas may be placed here again.",
  part: "cordon",
  body: () => ({ cordoned: false }),
});

/** Return the actions that would change at least one of the nodes. */
export const nodeActions = (nodes) => [
  nodes.some((node) => !node.cordoned) && cordon(nodes),
  nodes.some((node) => node.cordoned) && uncordon(nodes),
  nodes.some((node) => !node.draining) && drain(nodes),
  nodes.some((node) => node.draining) && undrain(nodes),
].filter((action) => action && canOperateCluster());
