// One run of a job: a strip of its tasks, its failures and its output; and the job's other runs.

import { path, request } from "../lib/api.js";
import { bytes, capital, command, counted, dateTime, duration, number, reasonsIn, sum } from "../lib/format.js";
import { now } from "../lib/live.js";
import { jobsChanged, useResource } from "../lib/resource.js";
import { go, link, linkWith } from "../lib/route.js";
import { html, useMemo, useState } from "../lib/view.js";
import { ActionButton } from "../parts/action.js";
import { Bar, Card, Count, Heading, Loaded, Note, Notice, SameInCli, Sentence, State, Tabs, Tile, When, nodeLink, toneOf } from "../parts/basics.js";
import { Cells } from "../parts/cells.js";
import { Failure, Log } from "../parts/log.js";
import { EndedReplicas, PAGE_ROWS, Search, Table, laneState, replicaDetail } from "../parts/table.js";
import { Usage } from "../parts/usage.js";
import { LeftFiles, OutputsTab } from "./job_outputs.js";
import { Progress, runTime, taskParts } from "./jobs.js";
import { Settings } from "./service_versions.js";
import { Needs, ReasonTable } from "./service_why.js";

const TASK_STATES = { S: "succeeded", F: "failed", R: "running", P: "pending" };
/** Maximum number of squares in a strip. Beyond that, a square stands for several tasks. */
const STRIP_MAX = 500;
const RANGES_SHOWN = 8;
/** The server cuts a title at this length. */
const TITLE_MAX = 80;

const logLink = (job, task) => link(["jobs", job.name], { run: job.run.run, tab: "logs", task });

function Strip({ job }) {
  const { strip, run } = job;
  const per = Math.ceil(run.count / STRIP_MAX);
  const tones = useMemo(() => [...strip].map((letter) => toneOf(TASK_STATES[letter])), [strip]);
  function describe(index) {
    const [first, last] = [index * per, Math.min((index + 1) * per, run.count) - 1];
    const state = TASK_STATES[strip[index]];
    return html`<b>${first === last ? `Task ${first}` : `Tasks ${first}–${last}`}</b>
      <${State} state=${state}>${first < last && state !== "succeeded" ? `Some ${state}` : undefined}<//>`;
  }
  return html`<${Card} title="Tasks" aside=${per > 1 && html`<span class="muted">One square is ${number(per)} tasks</span>`}>
    <${Cells} tones=${tones} label="Strip of ${counted(run.count, "task")}" describe=${describe} open=${(index) => go(logLink(job, index * per))}>
      ${Object.values(TASK_STATES).filter((state) => run[state]).map((state) => html`
        <${State} state=${state}>${number(run[state])} ${state === "pending" && run.ended_ms ? "not finished" : state}<//>`)}
    <//>
  <//>`;
}

/** The API lists the first 100 ranges of a failure's tasks. */
function FailedTasks({ tasks, count }) {
  const [isOpen, setOpen] = useState(false);
  const shown = isOpen ? tasks : tasks.slice(0, RANGES_SHOWN);
  const more = count - sum(shown.map(([first, last]) => last - first + 1));
  return html`${shown.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ")}${more > 0 && ` and ${number(more)} more`}
    ${tasks.length > RANGES_SHOWN && html` <button type="button" onClick=${() => setOpen(!isOpen)}>Show ${isOpen ? "fewer" : "more"}</button>`}`;
}

function Failures({ job }) {
  const columns = [
    { name: "Cause", isName: true, kind: "text", cell: ({ text }) => html`<span class="ink bad">${capital(text)}</span>` },
    { name: "Count", kind: "number", cell: ({ count }) => number(count) },
    { name: "Tasks", kind: "text named", cell: (failure) => html`<${FailedTasks} ...${failure} />` },
    { name: "For example", cell: ({ example }) => html`<a href=${logLink(job, example.task)}>Output of task ${example.task}</a>` },
    { name: "Node", kind: "wide", cell: ({ example }) => nodeLink(example.node_id, example.node_name) },
  ];
  return html`<${Card} title="Failures"><${Table} label="Failures" columns=${columns} rows=${job.failures} rowKey=${({ text }) => text} /><//>`;
}

function Avoided({ nodes }) {
  const columns = [
    { name: "Node", isName: true, cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) },
    { name: "Why", kind: "text", cell: ({ text }) => capital(text) },
  ];
  return html`<${Card} title="Avoided nodes"><${Table} label="Avoided nodes" columns=${columns} rows=${nodes} rowKey=${({ node_id }) => node_id} /><//>`;
}

function TasksTab({ job }) {
  if (!job.run) return html`<${Card}><p class="empty">This job has not run yet.</p><//>`;
  const lanes = job.lanes.filter((lane) => lane.state);
  const columns = [
    { name: "Task", isName: true, cell: ({ task }) => (task == null ? "–" : html`<a href=${logLink(job, task)}>Task ${task}</a>`) },
    { name: "State", cell: ({ state, task }) => html`<${State} state=${laneState(state, task)} />` },
    { name: "Node", cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) },
    { name: "Attempt", kind: "number wide", cell: ({ attempt }) => number(attempt) },
    { name: "Detail", kind: "text", cell: replicaDetail },
  ];
  return html`
    <${Needs} awaited=${job.run.awaited} />
    <${Strip} job=${job} />
    ${job.reasons.length > 0 && html`<${Card} title="Why no more tasks start"><${ReasonTable} reasons=${job.reasons} /><//>`}
    ${job.failures.length > 0 && html`<${Failures} job=${job} />`}
    <${LeftFiles} job=${job} />
    ${job.avoided?.length > 0 && html`<${Avoided} nodes=${job.avoided} />`}
    ${lanes.length > 0 && html`<${Card} title="Running now" aside=${lanes.length === PAGE_ROWS && html`<span class="muted">The first ${PAGE_ROWS}</span>`}>
      <${Table} label="Running now" columns=${columns} rows=${lanes} rowKey=${({ slot, fence }) => `${slot} ${fence}`} />
    <//>`}
    <${EndedReplicas} replicas=${job.lanes.filter((lane) => !lane.state)} subject=${{ name: "Slot", isName: true, cell: ({ slot }) => slot }} />
    <${SameInCli} text=${command("job", "ps", job.name, "--run", job.run.run)} />`;
}

function LogsTab({ job: { name, run }, query }) {
  if (!run) return html`<${Card}><p class="empty">This job has not run yet.</p><//>`;
  // The API says what is wrong with any other text than the number of a task.
  const task = query.task?.trim();
  return html`
    <${Log} path=${path`jobs/${name}/logs`} query=${{ run: run.run, task }}
      controls=${html`<${Search} name="task" label="Task number" placeholder="Task number; empty for all" />`}>No output.<//>
    <${SameInCli} text=${command("job", "logs", name, task, "--run", run.run)} />`;
}

function RunsTab({ job }) {
  const columns = [
    { name: "Run", isName: true, cell: ({ run }) => html`<a href=${linkWith({ run, tab: null })}>Run ${run}</a>` },
    { name: "State", cell: ({ state }) => html`<${State} state=${state} />` },
    { name: "Tasks done", cell: (run) => html`<${Progress} run=${run} />` },
    { name: "Created", kind: "muted wide", cell: (run) => dateTime(run.first_created_ms ?? run.created_ms) },
    { name: "Took", kind: "number muted wide", cell: runTime },
    { name: "Version", kind: "number wide", cell: ({ version }) => version },
    job.runs.some((one) => one.note) && { name: "Message", kind: "text wide", cell: ({ note }) => html`<${Note} ...${note} />` },
    { name: "By", kind: "muted wide", cell: ({ by, scheduled_ms }) => (scheduled_ms ? "schedule" : by) },
  ];
  return html`<${Card}><${Table} label="Runs" columns=${columns} rows=${job.runs} rowKey=${({ run }) => run}>This job has not run yet.<//><//>`;
}

const SettingsTab = ({ job }) => html`<${Card} title="Settings of version ${job.version}"><${Settings} spec=${job.spec} /><//>`;

const TABS = new Map([
  ["tasks", ["Tasks", TasksTab]],
  ["logs", ["Logs", LogsTab]],
  ["usage", ["Usage", ({ job }) => html`<${Usage} name=${job.name} noun="Task" />`]],
  ["outputs", ["Outputs", OutputsTab]],
  ["checkpoints", ["Checkpoints", ({ job }) => html`<${OutputsTab} job=${job} isCheckpoint />`]],
  ["runs", ["Runs", RunsTab]],
  ["settings", ["Settings", SettingsTab]],
]);

const span = (ms) => (ms < 1000 ? `${ms} ms` : duration(ms));

/** The resources that the ended attempts of a run have used. */
function Used({ job, run: { usage, busy_ms, count } }) {
  const slowest = usage && count > 1 && html`Slowest: <a href=${logLink(job, usage.slowest_task)}>task ${usage.slowest_task}</a>, ${span(usage.slowest_ms)}`;
  return html`
    ${busy_ms > 0 && html`<${Tile} title="Run time of ended attempts" value=${span(busy_ms)} note=${slowest} />`}
    ${usage && html`<${Tile} title="CPU time" value=${span(usage.cpu_ms)} note="Peak memory ${bytes(usage.peak_bytes)}" />`}`;
}

function Figures({ job }) {
  const { run, schedule, next_run_ms, totals, reopened = 0 } = job;
  const late = totals.missed + totals.skipped;
  const isWaiting = run && !run.started_ms && !run.ended_ms;
  return html`<div class="tiles">
    ${run && html`
      <${Tile} title="Tasks done in run ${run.run}" value=${run.succeeded} of=${run.count} note=${run.retried > 0 && `${counted(run.retried, "attempt")} retried`}>
        <${Bar} parts=${taskParts(run)} total=${run.count} />
      <//>
      <${Tile} title=${run.ended_ms ? "Took" : isWaiting ? "Waiting for" : "Running for"} value=${isWaiting ? duration(now() - run.created_ms) : runTime(run)}
        note=${run.ended_ms ? html`Ended <${When} ms=${run.ended_ms} />` : run.left_ms != null && `About ${duration(run.left_ms)} left`} />
      <${Used} job=${job} run=${run} />`}
    <${Tile} title="Runs that succeeded" value=${totals.succeeded} of=${totals.succeeded + totals.failed + totals.cancelled - reopened}
      note=${late > 0 && `${number(late)} missed or skipped`} />
    ${schedule && html`<${Tile} title="Next run" value=${next_run_ms ? `in ${duration(next_run_ms - now())}` : "–"}
      note=${html`<code>${schedule.cron}</code> ${schedule.zone}`} />`}
  </div>`;
}

/** The verdict on the run that is shown, and what the job's verdict adds to it. Each reason appears once. */
function Notices({ job, tab }) {
  const { name, run, failures: [failure] } = job;
  const own = job.verdict;
  const tone = ({ health }) => (health === "ok" ? "warn" : toneOf(health));
  const ofRun = reasonsIn(run?.verdict.reason);
  const ofJob = reasonsIn(own.reason.replace(new RegExp(`^run ${run?.run}: `), "")).filter((text) => !ofRun.includes(text));
  const advice = (verdict) => verdict.advice?.[0]?.command;
  const task = failure?.example.task;
  return html`
    ${ofJob.length > 0 && html`<${Failure} tone=${tone(own)} cause=${ofJob[0]} reasons=${ofJob.slice(1)} command=${!ofRun.length && advice(own)} />`}
    ${failure && failure.end !== "cancelled"
      ? html`<${Failure} tone="bad" cause="Task ${task} failed on ${failure.example.node_name || `node ${failure.example.node_id}`}: ${failure.text}"
          reasons=${ofRun.filter((text) => text !== failure.text)} command=${command("job", "logs", name, task, "--run", run.run)}
          output=${tab !== "logs" && { path: path`jobs/${name}/logs`, query: { run: run.run, task } }} />`
      : ofRun.length > 0 && html`<${Failure} tone=${tone(run.verdict)} cause=${ofRun[0]} reasons=${ofRun.slice(1)} command=${advice(run.verdict)} />`}
    ${run?.notes?.map((text) => html`<${Notice} tone="warn"><${Sentence} text=${text} /><//>`)}`;
}

export function JobPage({ name, query }) {
  const tab = TABS.has(query.tab) ? query.tab : "tasks";
  const run = query.run;
  const resource = useResource(path`jobs/${name}`, { query: { run, max_lanes: PAGE_ROWS }, changed: jobsChanged });
  const job = resource.data;
  const counts = { runs: job?.runs.length, outputs: job?.run?.outputs, checkpoints: job?.run?.checkpoints };
  const declared = { outputs: job?.spec.job?.outputs ?? [], checkpoints: job?.spec.job?.checkpoint ?? [] };
  const tabs = [...TABS]
    .filter(([value]) => declared[value]?.length !== 0 || value === tab || counts[value])
    .map(([value, [label]]) => [value, label, html`<${Count} count=${counts[value]} />`]);
  return html`
    <${Heading} parent="Jobs" title=${name} state=${job && html`<${State} state=${job.run?.state ?? "scheduled"} />`}>
      ${job && jobActions(job).map((action) => html`<${ActionButton} key=${action.verb} action=${action} />`)}
    <//>
    <${Loaded} resource=${resource}>${() => html`
      ${job.title && html`<code class="muted holders"><bdi>${job.title}</bdi>${[...job.title].length >= TITLE_MAX && "…"}</code>`}
      <${Notices} job=${job} tab=${tab} />
      <${Figures} job=${job} />
      <${Tabs} label="Views of ${name}" tabs=${tabs} chosen=${tab} keep=${{ run }} />
      <${TABS.get(tab)[1]} job=${job} query=${query} />`}
    <//>`;
}

const post = (name, verb, body) => request(path`jobs/${name}/${verb}`, { method: "POST", body });

const trigger = (name) => ({
  verb: "Run now",
  title: `Run ${name} now?`,
  text: "This adds a run of the newest version, with all of its tasks.",
  command: () => command("job", "trigger", name),
  async run() {
    const { run } = await post(name, "trigger", {});
    go(link(["jobs", name]));
    return `Added run ${run} of ${name}.`;
  },
});

const cancel = (name, { run }) => ({
  verb: "Cancel run",
  title: `Cancel run ${run} of ${name}?`,
  text: "Running tasks are stopped, and no more are started. Tasks that have succeeded stay done.",
  isHarmful: true,
  command: () => command("job", "cancel", name, "--run", run),
  run: () => post(name, "cancel", { run }).then(() => `Cancelling run ${run} of ${name}.`),
});

const retry = (name, { run, count, succeeded }) => ({
  verb: "Retry",
  title: `Retry run ${run} of ${name}?`,
  text: `This starts the ${counted(count - succeeded, "task")} that did not succeed again.`,
  command: () => command("job", "retry", name, "--run", run),
  run: () => post(name, "retry", { run }).then(() => `Retrying run ${run} of ${name}.`),
});

/** Return the actions that make sense for a job and the run that is shown. */
function jobActions({ name, run, removing }) {
  if (removing) return [];
  return [
    ["queued", "running"].includes(run?.state) && cancel(name, run),
    ["failed", "cancelled"].includes(run?.state) && retry(name, run),
    trigger(name),
  ].filter(Boolean);
}
