// Changes to the cluster: a button, a confirmation with the same command for the CLI, and the outcome.

import { refreshAll } from "../lib/resource.js";
import { project } from "../lib/route.js";
import { Store, useStore } from "../lib/store.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../lib/view.js";
import { Command, Notice, ProblemNotice } from "./basics.js";

const OUTCOME_MS = 8000;

/** The response of `whoami`; null until it arrives. */
export const caller = new Store(null);
const asked = new Store(null);
const outcome = new Store(null);

export const canOperate = () => Boolean(caller.value?.can_operate);
/** Qualify a name from a response about a node, so that it links to its own project even if another one is chosen. */
export const ofNode = (name) => (project && caller.value && !caller.value.project && !name.includes("..") ? `default..${name}` : name);

/** A project's token can't act on nodes and servers. */
export const canOperateCluster = () => canOperate() && !caller.value.project;

/**
 * A button that asks before it acts; nothing for a caller who may not operate.
 *
 * An action is `{verb, title, text, isHarmful, fields, command(values), run(values)}`. `run` returns a sentence
 * about the outcome. A field is `{name, label, value}` and attributes of its input. An optional `preview(values)` shows the effect.
 */
export const ActionButton = ({ action }) =>
  action && canOperate() && html`<button type="button" data-action onClick=${() => asked.set(action)}>${action.verb}</button>`;

/** A modal dialog. The browser keeps the focus in it, and returns it afterwards. It closes when the user leaves the page. */
export function Dialog({ title, onClose, children }) {
  const dialog = useRef();
  useLayoutEffect(() => {
    const close = () => dialog.current.close();
    dialog.current.showModal();
    addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, []);
  return html`<dialog ref=${dialog} aria-labelledby="dialog-title" onClose=${onClose}>
    <div class="stack"><h2 id="dialog-title">${title}</h2>${children}</div>
  </dialog>`;
}

export const closeDialog = ({ target }) => target.closest("dialog").close();

function Field({ field: { label, value: _, ...attributes }, value, onValue }) {
  const input = attributes.type === "checkbox"
    ? html`<input ...${attributes} checked=${value} onChange=${({ target }) => onValue(target.checked)} />`
    : html`<input ...${attributes} autocomplete="off" value=${value} onInput=${({ target }) => onValue(target.value)} />`;
  return attributes.type === "checkbox"
    ? html`<label class="check">${input}${label}</label>`
    : html`<label class="field">${label}${input}</label>`;
}

function Confirmation({ action }) {
  const fields = (action.fields ?? []).filter(Boolean);
  const [values, setValues] = useState(Object.fromEntries(fields.map(({ name, value = "" }) => [name, value])));
  const [{ isRunning, problem }, setProgress] = useState({});

  async function onSubmit(event) {
    event.preventDefault();
    if (isRunning) return;
    const dialog = event.target.closest("dialog");
    setProgress({ isRunning: true });
    try {
      outcome.set({ tone: "ok", text: await action.run(values) });
      dialog.close();
    } catch (failure) {
      if (failure.status === 0) failure.hint = "the change may have been made: check before you retry";
      if (dialog.open) setProgress({ problem: failure });
      else outcome.set({ tone: "bad", text: `${action.verb} failed: ${failure.message}` });
    }
    refreshAll();
  }
  return html`<${Dialog} title=${action.title} onClose=${() => asked.set(null)}>
    <form class="stack" onSubmit=${onSubmit}>
      <p>${action.text}</p>
      ${fields.map((field) => html`<${Field} field=${field} value=${values[field.name]}
        onValue=${(value) => setValues((old) => ({ ...old, [field.name]: value }))} />`)}
      ${action.preview?.(values)}
      <${Command} text=${action.command(values)} />
      ${problem && html`<${ProblemNotice} problem=${problem} />`}
      <div class="row">
        <button type="button" class="end" autofocus=${!fields.length} onClick=${closeDialog}>Close</button>
        <button class="primary ${action.isHarmful ? "bad" : ""}" aria-disabled=${isRunning}>${action.verb}${isRunning && "…"}</button>
      </div>
    </form>
  <//>`;
}

/** The open confirmation, and the outcome of the last one. */
export function Actions() {
  const action = useStore(asked);
  const told = useStore(outcome);
  useEffect(() => {
    const timer = setTimeout(() => outcome.set(null), OUTCOME_MS);
    return () => clearTimeout(timer);
  }, [told]);
  useEffect(() => () => asked.set(null), []);
  return html`
    ${action && html`<${Confirmation} action=${action} />`}
    <div class="toast" role="status">${told && html`<${Notice} tone=${told.tone}>${told.text}<//>`}</div>`;
}
