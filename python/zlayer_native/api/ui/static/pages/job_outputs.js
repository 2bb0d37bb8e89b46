// The results of a run: its tasks' stored outputs and checkpoints, each an archive to download, and the files that they left on their nodes.

import { Problem, path, send } from "../lib/api.js";
import { bytes, command, counted, dateTime } from "../lib/format.js";
import { jobsChanged, useResource } from "../lib/resource.js";
import { html, useState } from "../lib/view.js";
import { canOperate } from "../parts/action.js";
import { Card, Command, Loaded, Notice, ProblemNotice, SameInCli } from "../parts/basics.js";
import { Pager, Table, pageOf } from "../parts/table.js";

/** Milliseconds that the browser has to begin saving a file. */
const SAVE_MS = 60000;

/** A link can't carry the session, so the page fetches the archive and hands it to the browser. */
function Download({ sha256, file, onProblem }) {
  const [isBusy, setBusy] = useState(false);
  async function save() {
    setBusy(true);
    onProblem(null);
    try {
      const response = await send(path`artifacts/${sha256}`, { accept: "*/*" });
      const blob = await response.blob().catch(() => Promise.reject(new Problem({ detail: `the download of ${file} did not finish` })));
      const href = URL.createObjectURL(blob);
      Object.assign(document.createElement("a"), { href, download: file }).click();
      setTimeout(() => URL.revokeObjectURL(href), SAVE_MS);
    } catch (problem) {
      onProblem(problem);
    }
    setBusy(false);
  }
  return html`<button type="button" aria-disabled=${isBusy} onClick=${isBusy ? null : save}>${isBusy ? "Downloading…" : "Download"}</button>`;
}

/** The files that the tasks have left beside their outputs, and how to get them. */
export function LeftFiles({ job: { name, run } }) {
  const left = run?.left;
  const gone = left?.deleted > 0 && html`<${Notice} tone="warn">A node has deleted files that this run's tasks had left, to make room.<//>`;
  if (!left?.files) return gone || null;
  const { files, names, nodes, task } = left;
  const more = files - names.length;
  return html`
    ${gone}
    <${Card} title="Files left on nodes" aside=${run.kept_until_ms && html`<span class="muted">Kept until ${dateTime(run.kept_until_ms)}</span>`}>
      <p>
        ${counted(files, "file")} (${bytes(left.bytes)}) on ${nodes.length === 1 ? `node ${nodes[0]}` : `${nodes.length} nodes`}${names.length > 0 && ": "}
        ${names.map((one, at) => html`${at > 0 && ", "}<code>${one}</code>`)}${names.length > 0 && more > 0 && ` and ${more} more`}
      </p>
      <${Command} text=${command("cp", `${name}.${task}:${names[0] ?? "PATH"}`, ".", "--run", run.run)} />
    <//>`;
}

export function OutputsTab({ job: { name, run }, isCheckpoint }) {
  const title = isCheckpoint ? "Checkpoints" : "Outputs";
  const resource = useResource(path`jobs/${name}`, { query: { run: run?.run, outputs: true, max_lanes: 0 }, changed: jobsChanged });
  const [problem, setProblem] = useState(null);
  const { rows, ...pager } = pageOf(Object.entries(resource.data?.[isCheckpoint ? "stored_checkpoints" : "stored"] ?? {}).map(([task, output]) => ({ task, ...output })));
  const file = (task) => `${name}-run${resource.data.run.run}-task${task}${isCheckpoint ? "-checkpoint" : ""}.tar`;
  const columns = [
    { name: "Task", isName: true, cell: ({ task }) => `Task ${task}` },
    { name: "Size", kind: "number", cell: ({ size }) => bytes(size) },
    canOperate() && { name: "Archive", kind: "tight", cell: ({ task, sha256 }) => html`<${Download} sha256=${sha256} file=${file(task)} onProblem=${setProblem} />` },
  ];
  return html`
    <${Card} title=${title} aside=${!canOperate() && html`<span class="muted">A download needs the scope <code>operate</code></span>`}>
      ${problem && html`<${ProblemNotice} problem=${problem} />`}
      <${Loaded} resource=${resource}>${() => html`
        <${Table} label=${title} columns=${columns} rows=${rows} rowKey=${({ task, sha256 }) => `${task} ${sha256}`}>
          ${isCheckpoint ? "No task has a checkpoint. One is stored when an attempt fails or is interrupted, and deleted when the task succeeds." : "No task has stored outputs."}
        <//>
        <${Pager} ...${pager} />`}
      <//>
    <//>
    <${SameInCli} text=${command("job", "get", name, run && ["--run", run.run], isCheckpoint && "--checkpoint")} />`;
}
