// Draining and cordoning, of one node or several.

import { path, request } from "../lib/api.js";
import { command, counted } from "../lib/format.js";
import { canOperateCluster } from "../parts/action.js";

/** Return an action that puts `body(values)` to `part` of each node; the first failure stops it. */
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

const drain = (nodes) => change(nodes, {
  verb: "Drain",
  done: "Draining",
  text: "Most replicas stop once their replacements are healthy on other nodes. "
    + "Singletons, and services that use stop_first or are pinned, stop even if no other node can run them. No new replicas are placed here.",
  isHarmful: true,
  part: "drain",
  fields: [
    { name: "reason", label: "Reason (optional)", maxlength: 200 },
    { name: "force", label: "Stop replicas at once, without waiting for replacements", type: "checkbox", value: false },
  ],
  body: ({ reason, force }) => ({ draining: true, reason, force }),
  options: ({ reason, force }) => [reason && ["--reason", reason], force && "--force"],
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
