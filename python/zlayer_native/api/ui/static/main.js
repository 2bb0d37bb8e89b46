// Starts the dashboard: signs in, follows the cluster, and shows the page that the URL names.

import { secret, signIn, signInProblem } from "./lib/api.js";
import { capital, sum } from "./lib/format.js";
import { keepFocus } from "./lib/keys.js";
import { fleet, isPaused, lost, refusal, startLive, summary } from "./lib/live.js";
import { useResource } from "./lib/resource.js";
import { elsewhere, hasProjects, link, project, replace, route } from "./lib/route.js";
import { usesUtc } from "./lib/settings.js";
import { useStore } from "./lib/store.js";
import { html, render, useEffect, useErrorBoundary, useLayoutEffect, useRef } from "./lib/view.js";
import { ApplicationPage, ApplicationsPage } from "./pages/applications.js";
import { EventsPage } from "./pages/events.js";
import { JobPage } from "./pages/job.js";
import { JobsPage } from "./pages/jobs.js";
import { NodePage } from "./pages/node.js";
import { NodesPage } from "./pages/nodes.js";
import { OverviewPage } from "./pages/overview.js";
import { QueuePage } from "./pages/queue.js";
import { RoutesPage } from "./pages/routes.js";
import { ServersPage } from "./pages/servers.js";
import { ServicePage } from "./pages/service.js";
import { ServicesPage } from "./pages/services.js";
import { VolumesPage } from "./pages/volumes.js";
import { Actions, caller } from "./parts/action.js";
import { Heading, Notice, ProblemNotice } from "./parts/basics.js";
import { Banners, Footer, SignInPage, TopBar } from "./parts/frame.js";

/** The list and the page of one item, by the path's first part. */
const PAGES = new Map([
  [undefined, [OverviewPage]],
  ["nodes", [NodesPage, NodePage]],
  ["applications", [ApplicationsPage, ApplicationPage]],
  ["services", [ServicesPage, ServicePage]],
  ["jobs", [JobsPage, JobPage]],
  ["queue", [QueuePage]],
  ["routes", [RoutesPage]],
  ["volumes", [VolumesPage]],
  ["servers", [ServersPage]],
  ["events", [EventsPage]],
]);

const NoSuchPage = () => html`<${Heading} title="No such page" /><p>Go to the <a href=${link([])}>overview</a>.</p>`;

const Refused = () => html`<${Heading} title=${project ? `Can't show the project ${project}` : "Can't show the cluster"} />
  <${ProblemNotice} problem=${refusal.value} />
  ${project && html`<p><a href="./">Go to ${caller.value?.project ? `your project, ${caller.value.project}` : "all projects"}</a></p>`}`;

function Page({ path, query }) {
  const [error, retry] = useErrorBoundary(console.error);
  const Shown = PAGES.get(path[0])?.[Math.max(path.length - 1, 0)] ?? NoSuchPage;
  const other = elsewhere({ path, query });
  useEffect(() => void (other && location.replace(other)), [other]);
  if (other) return null;
  if (!error) return html`<${Shown} name=${path[1]} query=${query} />`;
  return html`<${Heading} title="This page failed"><button type="button" onClick=${retry}>Try again</button><//>
    <${Notice} tone="bad" title=${String(error)}>If the servers were upgraded, reload the page.<//>`;
}

/** Return the tab's title, with the number of alarms. A hidden tab gets no updates, so it has none. */
function title(path) {
  const health = summary.value?.health;
  const alarms = Math.max(sum(Object.values(health?.alarm_counts ?? {})), health?.verdict.alarm ? 1 : 0);
  const mark = lost.value ? "(offline) " : alarms > 0 ? `(${alarms}) ` : "";
  return `${document.hidden ? "" : mark}${path[1] ?? capital(path[0] ?? "overview")} · zlayer`;
}

function Dashboard() {
  const { path, query } = useStore(route);
  for (const store of [summary, fleet, lost, refusal, signInProblem, isPaused, usesUtc, caller, hasProjects]) useStore(store);
  const { data: who = null } = useResource("whoami", { isFixed: true });
  useLayoutEffect(() => caller.set(who), [who]);
  useEffect(() => void (document.title = title(path)));

  const key = link(path);
  const shownKey = useRef(key);
  useLayoutEffect(() => {
    if (shownKey.current === key) return;
    shownKey.current = key;
    scrollTo(0, 0);
    document.querySelector("h1")?.focus({ preventScroll: true });
  }, [key]);

  return html`<${TopBar} /><${Banners} />
    <main class="stack">
      ${refusal.value ? html`<${Refused} />` : summary.value
        ? html`<${Page} key=${key} path=${path} query=${query} /><${Footer} />`
        : html`<${Heading} title="Connecting…" />`}
    </main>
    <${Actions} />`;
}

function App() {
  const session = useStore(secret);
  return session ? html`<${Dashboard} key=${session} />` : html`<${SignInPage} />`;
}

/** Sign in with the code of a link, and keep that code out of the history. */
async function redeemLink() {
  const code = location.hash.match(/^#code=([^&]*)/)?.[1];
  if (code === undefined) return;
  replace(link([]));
  await signIn({ code });
}

addEventListener("hashchange", redeemLink);
document.addEventListener("visibilitychange", () => secret.value && (document.title = title(route.value.path)));
await redeemLink();
startLive();
const root = document.getElementById("app");
keepFocus(root);
render(html`<${App} />`, root);
