// A failure: its cause, the last lines of output, and one command to run next.

import { html } from "../lib/view.js";
import { Command, Notice, Sentence } from "./basics.js";
import { useLog } from "./log.js";

const LINES_SHOWN = 12;
/** The guard's own lines count towards this, but are not shown. */
const LINES_READ = 50;

/** Return the last lines of the newest attempt that wrote any. */
function lastAttempt(lines) {
  const isOutput = ({ stream }) => stream !== "guard";
  const upToLast = lines.slice(0, lines.findLastIndex(isOutput) + 1);
  const start = upToLast.findLastIndex((line) => !isOutput(line) && line.text.startsWith("ended")) + 1;
  return upToLast.slice(start).filter(isOutput).slice(-LINES_SHOWN);
}

function LastLines({ path, query }) {
  const { lines, problem, errors } = useLog(path, query, { tail: LINES_READ });
  const shown = lastAttempt(lines ?? []);
  const fault = problem?.message ?? errors?.[0]?.text;
  if (!shown.length) return html`<p class="muted">${fault ? `The output can't be read: ${fault}` : lines ? "There is no output." : "Loading the output…"}</p>`;
  return html`<pre class="last-lines">${shown.map(({ id, text }) => html`<div key=${id}><bdi>${text || " "}</bdi></div>`)}</pre>`;
}

/** `reasons` are further lines below the cause. `output` is the `{path, query}` of a log, if one belongs to the failure. */
export const Failure = ({ tone, cause, reasons, output, command, children }) => html`<${Notice} tone=${tone}><div class="failure">
  <p><strong><${Sentence} text=${cause} /></strong> ${children}</p>
  ${reasons.length > 0 && html`<div>${reasons.map((text) => html`<p><${Sentence} text=${text} /></p>`)}</div>`}
  ${output && html`<${LastLines} ...${output} />`}
  ${command && html`<${Command} text=${command} />`}
</div><//>`;
