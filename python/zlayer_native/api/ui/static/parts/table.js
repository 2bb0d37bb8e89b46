// Tables whose order, filters and page are in the URL.

import { capital, number, words } from "../lib/format.js";
import { linkWith, replace, route, whole } from "../lib/route.js";
import { html, useEffect, useRef, useState } from "../lib/view.js";
import { Card, nodeLink } from "./basics.js";

export const PAGE_ROWS = 50;
/** Milliseconds after the last key until a filter applies. */
const TYPING_MS = 200;

function Heading({ column: { name, sort, kind, head }, order }) {
  if (!sort) return html`<th scope="col" class=${kind}>${head ?? name}</th>`;
  const direction = { [sort]: "ascending", [`-${sort}`]: "descending" }[order];
  return html`<th scope="col" class=${kind} aria-sort=${direction}>
    <a href=${linkWith({ sort: order === sort ? `-${sort}` : sort })}>
      ${name}${direction && html`<span aria-hidden="true">${direction === "ascending" ? " ↑" : " ↓"}</span>`}
    </a>
  </th>`;
}

/**
 * A column is `{name, cell(row), kind, sort, isName}`; `false` in the list is skipped. `kind` has the classes
 * `number`, `text` (wraps), `tight` or `wide` (not on a phone). On a phone each cell begins with its column's
 * name, but a `text` only if it is also `named`. `children` are shown if there are no rows.
 */
export function Table({ label, columns, rows, rowKey, order, children }) {
  if (!rows.length) return html`<div class="empty">${pageOffset() ? "No rows on this page." : children}</div>`;
  const shown = columns.filter(Boolean);
  const cell = (row, { name, cell, kind, isName }) =>
    isName ? html`<th scope="row" class=${kind}>${cell(row)}</th>` : html`<td class=${kind} data-name=${name}>${cell(row)}</td>`;
  return html`<div class="scroll" role="group" aria-label=${label} tabindex="0">
    <table aria-label=${label}>
      <thead><tr>${shown.map((column) => html`<${Heading} column=${column} order=${order} />`)}</tr></thead>
      <tbody>${rows.map((row) => html`<tr key=${rowKey(row)}>${shown.map((column) => cell(row, column))}</tr>`)}</tbody>
    </table>
  </div>`;
}

/** Return the number of rows before the page that the URL names. */
export const pageOffset = () => whole(route.value.query.offset) ?? 0;

/** Return the `rows` of a whole list that are on this page, and what its `Pager` needs. */
export function pageOf(all) {
  const end = pageOffset() + PAGE_ROWS;
  return { rows: all.slice(pageOffset(), end), total: all.length, next: end < all.length ? end : null };
}

/** Links to the pages before and after this one; `next` is the offset of the latter, or null. */
export function Pager({ total, next }) {
  const offset = pageOffset();
  if (!offset && next == null) return null;
  const last = Math.max(Math.ceil(total / PAGE_ROWS) - 1, 0) * PAGE_ROWS;
  const before = Math.min(Math.max(offset - PAGE_ROWS, 0), last);
  const range = offset < total ? `${number(offset + 1)}–${number(next ?? total)}` : "None";
  return html`<div class="pager row">
    <span class="muted">${range} of ${number(total)}</span>
    <span class="end" />
    ${offset > 0 && html`<a href=${linkWith({ offset: before || null })}>Previous</a>`}
    ${next != null && html`<a href=${linkWith({ offset: next })}>Next</a>`}
  </div>`;
}

/** A box that edits the URL's parameter `name`. */
export function Search({ name, label, placeholder = label }) {
  const applied = route.value.query[name] ?? "";
  const [typed, setTyped] = useState(null);
  const timer = useRef();
  useEffect(() => () => clearTimeout(timer.current), []);
  function onInput({ target: { value } }) {
    setTyped(value);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      replace(linkWith({ [name]: value, before: null }));
      setTyped(null);
    }, TYPING_MS);
  }
  return html`<input type="search" class="search" aria-label=${label} placeholder=${placeholder} maxlength="1024"
    autocomplete="off" autocapitalize="off" spellcheck=${false} value=${typed ?? applied} onInput=${onInput} />`;
}

/** Links that set the URL's parameter `name`; a choice is `[value, label, count]`. */
export function Filters({ name, label, choices }) {
  const chosen = route.value.query[name] ?? "";
  return html`<div class="filters row" role="group" aria-label=${label}>
    ${choices.map(([value, text, count]) => html`
      <a key=${value} href=${linkWith({ [name]: value, before: null })} aria-current=${value === chosen ? "true" : undefined}>
        ${text}${count != null && html` <span class="muted">${number(count)}</span>`}
      </a>`)}
  </div>`;
}

/** A list that sets the URL's parameter `name`; a choice is `[value, label]`. */
export function Choice({ name, label, choices, value = route.value.query[name] ?? "" }) {
  return html`<select aria-label=${label} onChange=${(event) => replace(linkWith({ [name]: event.target.value }))}>
    ${choices.map(([one, text]) => html`<option key=${one} value=${one} selected=${String(one) === String(value)}>${text}</option>`)}
  </select>`;
}

/** Return why a replica is being stopped, and what its node says of it. */
export const replicaDetail = ({ stop_cause, detail }) => [stop_cause && `cause: ${words(stop_cause)}`, detail].filter(Boolean).join("; ");

/** Return the state of a job's replica, which is healthy also between two tasks. */
export const laneState = (state, task) => (state !== "healthy" ? state : task == null ? "idle" : "running");

/** Return a line for each port of a replica; its address alone if it has no port. */
export function addressesOf({ address, ports }) {
  const lines = Object.entries(ports).map(([port, number]) => {
    const endpoint = `${address.includes(":") ? `[${address}]` : address}:${number}`;
    const code = html`<code>${endpoint}</code>`;
    const isWeb = port === "http" || port === "https";
    return html`<div>${isWeb ? html`<a href="${port}://${endpoint}/" rel="noreferrer">${code}</a>` : code} <span class="muted">${port}</span></div>`;
  });
  return lines.length ? lines : html`<div><code>${address}</code></div>`;
}

/** The ended replicas that have a cause, the newest first. `subject` is the first column. */
export function EndedReplicas({ replicas, subject }) {
  const rows = replicas.filter(({ stop_cause }) => stop_cause).reverse();
  const columns = [
    subject,
    { name: "Node", cell: ({ node_id, node_name }) => nodeLink(node_id, node_name) },
    { name: "Cause", kind: "text", cell: ({ stop_cause }) => capital(words(stop_cause)) },
  ];
  return rows.length > 0 && html`<${Card} title="Ended earlier">
    <${Table} label="Ended earlier" columns=${columns} rows=${rows} rowKey=${({ fence }) => fence} />
  <//>`;
}
