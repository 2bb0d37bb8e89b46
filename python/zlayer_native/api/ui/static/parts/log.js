// The output of replicas or tasks: followed live, or as the last lines below the cause of a failure.

import { capital, number, timeOfDay } from "../lib/format.js";
import { now } from "../lib/live.js";
import { LAST_LINES, LINES_MAX, LogLines, isOutput, readLog } from "../lib/log_lines.js";
import { queryString, route } from "../lib/route.js";
import { usesUtc } from "../lib/settings.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../lib/view.js";
import { Command, Notice, ProblemNotice, Sentence, When } from "./basics.js";
import { Search } from "./table.js";

/** Minimum time between two renderings, however fast the lines arrive. */
const RENDER_MS = 250;
const ERRORS_SHOWN = 3;
const STREAM_CLASSES = { stderr: "ink warn", guard: "ink busy", missing: "ink bad" };

/** Follow a log, from `lastMs` ago or from its last `tail` lines. */
function useLog(path, query, { lastMs, tail }) {
  const [state, setState] = useState({});
  useEffect(() => {
    const leaving = new AbortController();
    const log = new LogLines();
    let [timer, lines, shownAt, newest] = [null, null, 0, null];
    function show() {
      [timer, shownAt] = [null, performance.now()];
      setState({ log, ...newest, lines: (lines ??= [...log.lines]) });
    }
    setState({});
    readLog(path, { ...query, since_ms: lastMs ? Math.max(now() - lastMs, 0) : null }, leaving.signal, ({ part, problem }) => {
      for (const piece of part?.items ?? []) log.add(piece);
      if (part?.items.length) lines = null;
      newest = { problem, errors: part?.errors };
      timer ??= setTimeout(show, shownAt + RENDER_MS - performance.now());
    }, tail);
    return () => {
      leaving.abort();
      clearTimeout(timer);
    };
  }, [path, queryString(query), lastMs]);
  return state;
}

const row = (line) => html`<div key=${line.id}>
  <span class="muted wide">${timeOfDay(line.at_ms)}</span>
  <span class="muted" title=${line.node_name}>${line.replica}</span>
  ${line.stream !== "stdout" && html`<span class=${STREAM_CLASSES[line.stream]}>${line.stream}</span>`}
  <bdi>${line.text}</bdi>
</div>`;

/** The log at `path`, of the last `lastMs` or all of it. `controls` stand beside the filter; `children` say that it is empty. */
export function Log({ path, query, lastMs, controls, children }) {
  const { log, lines, errors = [], problem } = useLog(path, query, { lastMs });
  const filter = (route.value.query.q ?? "").toLowerCase();
  const rows = useMemo(
    () => (lines ?? []).filter((line) => line.text.toLowerCase().includes(filter)).map(row),
    [lines, filter, usesUtc.value],
  );
  const box = useRef();
  const [follows, setFollows] = useState(true);
  useLayoutEffect(() => {
    if (follows) box.current.scrollTop = box.current.scrollHeight;
  }, [rows, follows]);
  const onScroll = ({ target }) => setFollows(target.scrollHeight - target.scrollTop - target.clientHeight < 24);

  return html`<section class="card">
    <header class="row">
      <${Search} name="q" label="Filter lines" />
      ${controls}
      <span class="end muted">${log?.isCut && `The last ${number(LINES_MAX)} lines`}</span>
      <label class="check"><input type="checkbox" checked=${follows} onChange=${({ target }) => setFollows(target.checked)} />Follow</label>
    </header>
    ${problem && html`<${ProblemNotice} problem=${problem} />`}
    ${errors.length > 0 && html`<${Notice} tone="warn" title="Some output can't be read.">
      <ul>${errors.slice(0, ERRORS_SHOWN).map((error) => html`<li>${error.replica} on ${error.node_name}: ${error.text}</li>`)}</ul>
      ${errors.length > ERRORS_SHOWN && `And ${errors.length - ERRORS_SHOWN} more.`}
    <//>`}
    <div class="log" ref=${box} role="log" aria-live="off" aria-label="Output" tabindex="0" onScroll=${onScroll}>
      ${rows}
      ${!rows.length && !problem && html`<p class="empty">${!lines ? "Loading…" : lines.length ? "No line matches the filter." : children}</p>`}
    </div>
  </section>`;
}

/** Number of lines in which a failed attempt is looked for. The attempt after it may have written many. */
const LINES_SEARCHED = 10000;

/** The end and the last lines of the newest attempt that failed; without such an attempt, the newest lines. */
function LastLines({ path, query }) {
  const { log, lines, problem, errors } = useLog(path, query, { tail: LINES_SEARCHED });
  const { end, lines: shown = (lines ?? []).filter(isOutput).slice(-LAST_LINES) } = log?.failure ?? {};
  const fault = problem?.message ?? errors?.[0]?.text;
  return html`
    ${end && html`<p class="last-end">${capital(end.text)} (<${When} ms=${end.at_ms} />)</p>`}
    ${shown.length
      ? html`<pre class="last-lines">${shown.map(({ id, text }) => html`<div key=${id}><bdi>${text || " "}</bdi></div>`)}</pre>`
      : html`<p class="muted">${fault ? `The output can't be read: ${fault}` : lines ? "There is no output." : "Loading the output…"}</p>`}`;
}

/** `reasons` are further lines below the cause. `output` is the `{path, query}` of a log, if one belongs to the failure. */
export const Failure = ({ tone, cause, reasons, output, command, children }) => html`<${Notice} tone=${tone}><div class="failure">
  <p><strong><${Sentence} text=${cause} /></strong> ${children}</p>
  ${reasons.length > 0 && html`<div>${reasons.map((text) => html`<p><${Sentence} text=${text} /></p>`)}</div>`}
  ${output && html`<${LastLines} ...${output} />`}
  ${command && html`<${Command} text=${command} />`}
</div><//>`;
