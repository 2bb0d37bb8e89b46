// What surrounds every page: the top bar, the banners and the settings; and the form that replaces it all without a session.

import { server, signIn, signInProblem, signOut } from "../lib/api.js";
import { dateTime, duration, timeOfDay } from "../lib/format.js";
import { SECTIONS, listenToKeys } from "../lib/keys.js";
import { isPaused, lost, refusal, summary } from "../lib/live.js";
import { useResource } from "../lib/resource.js";
import { hasProjects, link, project, queryString, route } from "../lib/route.js";
import { theme, usesShortcuts, usesUtc } from "../lib/settings.js";
import { useStore } from "../lib/store.js";
import { html, useEffect, useState } from "../lib/view.js";
import { Dialog, caller, closeDialog } from "./action.js";
import { Command, Count, Facts, Notice, ProblemNotice, Sentence, State } from "./basics.js";

const KEYS = [
  ["/", "Filter"],
  ["j k", "Next and previous row; Enter opens it"],
  ["x", "Select the row"],
  ["Esc", "Back to the list"],
  ["p", "Pause or resume live updates"],
  ["?", "This dialog"],
];

const togglePause = () => isPaused.set(!isPaused.value);

function Switch({ store, children }) {
  return html`<label class="check">
    <input type="checkbox" checked=${useStore(store)} onChange=${({ target }) => store.set(target.checked)} />${children}
  </label>`;
}

function Settings({ onClose }) {
  const chosen = useStore(theme);
  const keys = [...SECTIONS.map(({ key, name }) => [`g ${key}`, name]), ...KEYS];
  return html`<${Dialog} title="Settings and keys" onClose=${onClose}>
    <div class="row loose">
      <label class="check">Theme
        <select onChange=${({ target }) => theme.set(target.value)}>
          ${["System", "Light", "Dark"].map((name) => html`<option value=${name.toLowerCase()} selected=${name.toLowerCase() === chosen}>${name}</option>`)}
        </select>
      </label>
      <${Switch} store=${usesUtc}>Times in UTC<//>
      <${Switch} store=${usesShortcuts}>Keyboard shortcuts<//>
    </div>
    <div class="card"><${Facts} facts=${keys.map(([key, text]) => [key.split(" ").map((one) => html`<kbd>${one}</kbd> `), text])} /></div>
    ${caller.value?.expires_ms && html`<p class="muted">Signed in as ${caller.value.name} until ${dateTime(caller.value.expires_ms)}.</p>`}
    <div class="row">
      <button type="button" onClick=${signOut}>Sign out</button>
      <button type="button" class="end" onClick=${closeDialog}>Close</button>
    </div>
  <//>`;
}

function Connection() {
  if (refusal.value) return null;
  if (lost.value) return html`<${State} tone="bad">Offline<//>`;
  if (isPaused.value) return html`<${State} tone="warn">Paused<//>`;
  return summary.value ? html`<${State} tone="ok">Live<//>` : html`<${State} tone="idle">Connecting<//>`;
}

/** The project whose services and jobs are shown, or all; nothing in a cluster that has only `default`. */
function ProjectChoice() {
  const changed = ({ reset, events }) => reset || events.some(({ kind }) => kind === "project_changed");
  const names = useResource("projects", { changed }).data?.items.map(({ name }) => name) ?? [];
  // A project's token sees only its own project.
  const seesAll = names.includes("default");
  const hasOthers = seesAll && names.length > 1;
  useEffect(() => hasProjects.set(hasOthers), [hasOthers]);
  if (!project && names.every((name) => name === "default")) return null;
  const shown = project ?? (seesAll ? "" : names[0]);
  const choose = ({ target: { value } }) => location.assign(`./${queryString({ project: value })}${link(route.value.path.slice(0, 1))}`);
  return html`<select aria-label="Project" title="Project" onChange=${choose}>
    ${[...new Set([...(seesAll ? [""] : []), ...names, shown])].map((name) => html`<option value=${name} selected=${name === shown}>${name || "All projects"}</option>`)}
  </select>`;
}

export function TopBar() {
  const [hasSettings, setHasSettings] = useState(false);
  useEffect(() => listenToKeys({ "?": () => setHasSettings(true), p: togglePause }), []);
  const counts = summary.value?.health?.alarm_counts ?? {};
  const who = caller.value;
  return html`<header class="top"><div>
    <button type="button" class="skip" onClick=${() => document.querySelector("h1")?.focus()}>Skip to the content</button>
    <span class="brand"><img src="icon.svg" alt="" width="22" height="22" />zlayer</span>
    <nav class="tabs" aria-label="Pages">
      ${SECTIONS.map(({ name, path }) => html`
        <a href=${link(path)} aria-current=${path[0] === route.value.path[0] ? "page" : undefined}>${name}<${Count} count=${counts[path[0]?.slice(0, -1)]} tone="bad" /></a>`)}
    </nav>
    <div class="tools row end">
      <${ProjectChoice} />
      <${Connection} />
      <button type="button" class="quiet" aria-label="${isPaused.value ? "Resume" : "Pause"} live updates" onClick=${togglePause}>${isPaused.value ? "Resume" : "Pause"}</button>
      <button type="button" class="quiet" onClick=${() => setHasSettings(true)}>Settings</button>
      ${who && html`<span class="chip who">${who.name}${!who.can_operate && " · read-only"}</span>`}
    </div>
    ${hasSettings && html`<${Settings} onClose=${() => setHasSettings(false)} />`}
  </div></header>`;
}

/** Return `[tone, title, text]` of the banner that every page shows. */
function alarms() {
  if (lost.value) {
    // A screen reader would repeat the alert whenever the age changes.
    const { now_ms, received_ms } = summary.value ?? {};
    const age = now_ms && html` This page shows the state at ${timeOfDay(now_ms)}<span aria-hidden="true">, ${duration(Date.now() - received_ms)} ago</span>.`;
    const reason = lost.value.reason ? ` The server said: ${lost.value.reason}.` : "";
    return [["bad", "Connection lost.", html`Reconnecting.${age}${reason}`]];
  }
  const status = summary.value?.status;
  return [
    status?.leader === null && ["bad", "No leader.", "Nothing can be changed until the servers elect one, and this page may be out of date. What runs keeps running."],
    status?.leader && summary.value.services_stale && ["warn", "The leader does not answer.", "Services and jobs are shown as last known."],
    status?.other_leaders?.length > 0 && ["bad", "More than one leader.", `Some nodes follow node ${status.other_leaders.join(", ")}. The network is split, and a service may run in each part.`],
    status?.expiry_held && ["warn", "Lease expiry is held.", "Too many nodes went silent at once, so their replicas are not moved yet. Check the network."],
  ].filter(Boolean);
}

/** A link that is refused leaves the earlier session in place, which may have more rights than the link. */
const RefusedLink = ({ problem, who }) => html`<${Notice} tone="bad" title="The sign-in link was refused.">
  <${Sentence} text="${problem.message}." /> You are still signed in${who && ` as ${who.name}, ${who.can_operate ? "and can change the cluster" : "read-only"}`}.
  <div class="row">
    <button type="button" onClick=${signOut}>Sign out</button>
    <button type="button" onClick=${() => signInProblem.set(null)}>Stay signed in</button>
  </div>
<//>`;

export const Banners = () => html`<div class="banners" role="alert">
  ${signInProblem.value && html`<${RefusedLink} problem=${signInProblem.value} who=${caller.value} />`}
  ${alarms().map(([tone, title, text]) => html`<${Notice} key=${title} tone=${tone} title=${title}>${text}<//>`)}
</div>`;

export function Footer() {
  const { status, mode } = summary.value;
  return html`<p class="foot muted">
    Cluster ${status.cluster_id} · ${mode} · version ${status.version} · connected to server ${status.node_id}${server.value && ` at ${server.value}`}
  </p>`;
}

export function SignInPage() {
  const problem = useStore(signInProblem);
  useEffect(() => void (document.title = "Sign in · zlayer"), []);
  function onSubmit(event) {
    event.preventDefault();
    signIn({ token: event.target.elements.token.value.trim() });
    event.target.reset();
  }
  return html`<main class="sign-in stack">
    <div class="row"><img src="icon.svg" alt="" width="28" height="28" /><h1>Sign in to zlayer</h1></div>
    ${problem && html`<${ProblemNotice} problem=${problem} />`}
    <div class="card body stack">
      <p>Run this where the CLI reaches the cluster. It opens a link that signs you in, and works once.</p>
      <${Command} text="zlayerd ui" />
    </div>
    <form class="card body stack" onSubmit=${onSubmit}>
      <label class="field">Or paste an API token
        <input name="token" type="password" required pattern="\\s*[!-~]+\\s*" maxlength="512" autocomplete="off" />
      </label>
      <div class="row">
        <span class="muted">It is exchanged for a session, and not stored.</span>
        <button class="primary end">Sign in</button>
      </div>
    </form>
  </main>`;
}
