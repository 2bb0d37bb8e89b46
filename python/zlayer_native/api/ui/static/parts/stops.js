// Why the cluster has stopped replicas.

import { html } from "../lib/view.js";
import { Card, nodeLink } from "./basics.js";
import { Table } from "./table.js";

/** Return why a replica is being stopped, and what its node says of it. */
export const replicaDetail = ({ stop_cause, detail }) => [stop_cause && `cause: ${stop_cause}`, detail].filter(Boolean).join("; ");

/** The ended replicas that have a cause, the newest first. `subject` is the first column. */
export function EndedReplicas({ replicas, subject }) {
  const rows = replicas.filter(({ stop_cause }) => stop_cause).reverse();
  const columns = [
    subject,
    { name: "Node", cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) },
    { name: "Cause", kind: "text", cell: ({ stop_cause }) => stop_cause },
  ];
  return rows.length > 0 && html`<${Card} title="Ended earlier">
    <${Table} label="Ended earlier" columns=${columns} rows=${rows} rowKey=${({ fence }) => fence} />
  <//>`;
}
