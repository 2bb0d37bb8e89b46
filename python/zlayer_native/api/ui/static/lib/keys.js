// The keyboard's focus and shortcuts. No shortcut changes the cluster.

import { go, link, route } from "./route.js";
import { usesShortcuts } from "./settings.js";

/** The pages of the top bar, with the key that follows `g`. */
export const SECTIONS = [
  { key: "o", name: "Overview", path: [] },
  { key: "n", name: "Nodes", path: ["nodes"] },
  { key: "a", name: "Applications", path: ["applications"] },
  { key: "s", name: "Services", path: ["services"] },
  { key: "j", name: "Jobs", path: ["jobs"] },
  { key: "q", name: "Queue", path: ["queue"] },
  { key: "r", name: "Routes", path: ["routes"] },
  { key: "v", name: "Volumes", path: ["volumes"] },
  { key: "c", name: "Servers", path: ["servers"] },
  { key: "e", name: "Events", path: ["events"] },
];

/** Keep the focus when rendering moves or removes its element: it goes to the nearest control that is left. */
export function keepFocus(root) {
  /** The element that has the focus, and its ancestors. A dialog returns the focus to that element. */
  let lineage = [];
  const isLost = () => document.activeElement === document.body;
  const unlessInDialog = (listener) => (event) => event.target.closest("dialog") || listener(event);
  root.addEventListener("focusin", unlessInDialog((event) => (lineage = event.composedPath().filter((part) => part instanceof Element))));
  // The observer runs before this timer, which therefore sees only a loss that the user has caused.
  root.addEventListener("focusout", unlessInDialog(() => setTimeout(() => isLost() && (lineage = []))));
  new MutationObserver(() => {
    if (!isLost()) return;
    for (const part of lineage) {
      for (const control of [part, ...part.querySelectorAll(".tabs [aria-current]"), ...part.querySelectorAll("a, button")]) {
        if (isLost()) control.focus({ preventScroll: true });
      }
      if (!isLost()) return;
    }
  }).observe(root, { childList: true, subtree: true });
}

/** Move the focus to the first link of the next or the previous row. */
function moveRow(step) {
  const rows = [...document.querySelectorAll("main tbody tr")].filter((row) => row.querySelector("a"));
  const at = rows.indexOf(document.activeElement.closest("tr"));
  rows[Math.min(Math.max(at + step, 0), rows.length - 1)]?.querySelector("a").focus();
}

const ACTIONS = {
  "/": () => document.querySelector("main input[type=search]")?.focus(),
  j: () => moveRow(1),
  k: () => moveRow(-1),
  x: () => document.activeElement.closest("tr")?.querySelector("input[type=checkbox]")?.click(),
  Escape: () => route.value.path.length > 1 && go(link(route.value.path.slice(0, 1))),
};

/** Handle the shortcuts, and those of `more`; return the function that stops this. */
export function listenToKeys(more) {
  let afterG = false;
  function onKey(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
    if (event.target.matches("input:not([type=checkbox]), select")) {
      if (event.key === "Escape") event.target.blur();
      return;
    }
    if (!usesShortcuts.value) return;
    const section = afterG && SECTIONS.find(({ key }) => key === event.key);
    const action = section ? () => go(link(section.path)) : (more[event.key] ?? ACTIONS[event.key]);
    afterG = event.key === "g";
    if (action) {
      event.preventDefault();
      action();
    }
  }
  addEventListener("keydown", onKey);
  return () => removeEventListener("keydown", onKey);
}
