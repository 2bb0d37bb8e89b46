// The small parts that every page is made of.

import { capital, dateTime, duration, number, reasonsIn, words } from "../lib/format.js";
import { lost, now } from "../lib/live.js";
import { link, route, shownName } from "../lib/route.js";
import { html, useEffect, useState } from "../lib/view.js";

const STATES_BY_TONE = {
  ok: "run_succeeded ready healthy ok done succeeded leader voter recovered stall_ended joined enrolled",
  warn: "run_missed run_preempted files_deleted deletion_deferred port_moved suspect stalled degraded unhealthy unknown paused rolling_back rolled_back expiry_held conflict",
  bad: "unreachable down failed held split_brain identity_copied guard_died run_failed",
  busy: "run_started draining cordoned updating rolling starting fetching installing running learner drain_started rollout_changed service_changed application_changed",
};
const TONES = new Map(Object.entries(STATES_BY_TONE).flatMap(([tone, states]) => states.split(" ").map((state) => [state, tone])));

/** Return the tone of a node's, service's, replica's or task's state, or of an event's kind. */
export const toneOf = (state) => TONES.get(String(state).toLowerCase()) ?? "idle";

export const State = ({ state, tone = toneOf(state), children }) =>
  html`<span class="state ${tone}">${children ?? capital(words(state))}</span>`;

/** A health state, in its colour. */
export function Health({ health, kind, tone = toneOf(health), children }) {
  const label = { ok: "Healthy", failed: kind === "service" ? "Update failed" : null }[health];
  return html`<span class="state ${tone}" data-health=${health}>${children ?? label ?? capital(health)}</span>`;
}

/** The reasons of a verdict, each on its own line; nothing if it has none. */
export const Reason = ({ of }) => reasonsIn(of.verdict.reason).map((text, index) =>
  html`${index > 0 && html`<span class="unseen">; </span><br />`}<${Sentence} text=${text} />`);

/** The message and the commit of a version, a run or a release. */
export const Note = ({ message, commit }) =>
  html`${message} ${commit && html`<code class="chip" title=${commit}>${commit.replace(/^([0-9a-f]{12})[0-9a-f]+/, "$1")}</code>`}`;

/** A time relative to now; the absolute time is in the tooltip. */
export function When({ ms }) {
  if (!ms) return "–";
  const ahead = ms - now();
  return html`<span title=${dateTime(ms)}>${ahead > 2000 ? `in ${duration(ahead)}` : `${duration(-ahead)} ago`}</span>`;
}

/** Shares of `total`; a part is `[tone, count]`. The figures must also be there as text. */
export function Bar({ parts, total = 0 }) {
  const rest = total - parts.reduce((sum, [, count]) => sum + count, 0);
  const shown = [...parts, ["rest", rest]].filter(([, count]) => count > 0);
  return html`<span class="bar" aria-hidden="true">${shown.map(([tone, count]) => html`<i class=${tone} style=${{ flexGrow: count }} />`)}</span>`;
}

export const Meter = ({ parts, total, children }) => html`<span class="meter"><${Bar} parts=${parts} total=${total} />${children}</span>`;

export const Card = ({ title, aside, children }) => html`<section class="card">
  ${title && html`<header class="row"><h2>${title}</h2>${aside && html`<div class="row end">${aside}</div>`}</header>`}
  ${children}
</section>`;

/** One large figure, with a line below it. */
export function Tile({ title, value, of, href, note, children }) {
  return html`<${href ? "a" : "div"} class="card tile" href=${href}>
    <span class="muted">${title}</span>
    <span><b>${typeof value === "string" ? value : number(value)}</b>${of != null && html`<span class="muted"> of ${number(of)}</span>`}</span>
    ${children}
    ${note && html`<small class="muted">${note}</small>`}
  <//>`;
}

/** A fact is `[name, value]`; those without a value are left out. */
export const Facts = ({ facts }) => html`<dl class="facts body">
  ${facts.filter((fact) => fact && (fact[1] || fact[1] === 0)).map(([name, value]) => html`<dt>${name}</dt><dd>${value}</dd>`)}
</dl>`;

export const Notice = ({ tone, title, role, children }) =>
  html`<div class="notice ${tone}" role=${role}>${title && html`<strong>${title}</strong> `}${children}</div>`;

/** A message from the API, which puts commands in backticks. */
export const Sentence = ({ text }) => capital(text).split("`").map((part, index) => (index % 2 ? html`<code>${part}</code>` : part));

export const ProblemNotice = ({ problem }) => html`<${Notice} tone=${problem.isPassing ? "warn" : "bad"} role="alert">
  <strong><${Sentence} text=${problem.message.replace(/\.?$/, ".")} /></strong>
  ${problem.hint && html` <${Sentence} text=${problem.hint.replace(/\.?$/, ".")} />`}
<//>`;

/** Show `children(data)` of a resource, and what went wrong unless the banner says so already. */
export function Loaded({ resource: { data, problem }, children }) {
  return html`
    ${problem && !(problem.status === 0 && lost.value && data) && html`<${ProblemNotice} problem=${problem} />`}
    ${data ? children(data) : !problem && html`<p class="empty" aria-busy="true">Loading…</p>`}`;
}

/** The page's title, after a link to its list if it has one. */
export function Heading({ title, parent, state, children }) {
  return html`<div class="heading row">
    ${parent && html`<span class="parent"><a href=${link(route.value.path.slice(0, 1))}>${parent}</a> /</span>`}
    <h1 tabindex="-1">${title}</h1>
    ${state}
    <div class="row end">${children}</div>
  </div>`;
}

/** Links to the parts of a page; a tab is `[value, label, badge]`, and the first is the default. */
export function Tabs({ label, tabs, chosen, keep }) {
  return html`<nav class="tabs" aria-label=${label}>
    ${tabs.map(([value, text, badge], index) => html`
      <a key=${value} href=${link(route.value.path, { ...keep, tab: index ? value : null })} aria-current=${value === chosen ? "page" : undefined}>${text}${badge}</a>`)}
  </nav>`;
}

export const Count = ({ count, tone = "idle" }) => count > 0 && html`<span class="count ${tone}">${number(count)}</span>`;

/** A command of the CLI, with a button that copies it. */
export function Command({ text }) {
  const [label, setLabel] = useState("Copy");
  useEffect(() => setLabel("Copy"), [text]);
  async function copy({ target }) {
    try {
      await navigator.clipboard.writeText(text);
      setLabel("Copied");
    } catch {
      getSelection().selectAllChildren(target.previousElementSibling);
      setLabel("Selected");
    }
  }
  return html`<div class="command"><code>${text}</code><button type="button" class="quiet" onClick=${copy}>${label}</button></div>`;
}

/** The command that shows the same as the page. */
export const SameInCli = ({ text }) => html`<div class="row muted"><span>In a terminal</span><${Command} text=${text} /></div>`;

export const nodeLink = (id, name) => html`<a href=${link(["nodes", id])}>${name || `node ${id}`}</a>`;
export const serviceLink = (name, query, text = shownName(name)) => html`<a href=${link(["services", name], query)}>${text}</a>`;

/** Whether `run` or `sbatch` has made up this name of a job. */
export const isGenerated = (name) => /(^|\.\.)(\d+|run-[0-9a-f]{10})$/.test(name);

/** A job with a generated name is called by its title: its Slurm name, or its command. */
export const jobLink = (name, title, query) => (title && isGenerated(name)
  ? html`<span class="titled"><a href=${link(["jobs", name], query)} title=${title}><bdi>${title}</bdi></a> <span class="muted">${shownName(name)}</span></span>`
  : html`<a href=${link(["jobs", name], query)} title=${title}>${shownName(name)}</a>`);
