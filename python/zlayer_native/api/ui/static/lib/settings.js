// The user's preferences, shared by all tabs.

import { keptStore } from "./store.js";

/** `system`, `light` or `dark`. */
export const theme = keptStore("localStorage", "theme", "system");
export const usesUtc = keptStore("localStorage", "utc", false);
export const usesShortcuts = keptStore("localStorage", "shortcuts", true);

const applyTheme = () => (document.documentElement.dataset.theme = theme.value);
applyTheme();
theme.listen(applyTheme);

/** Call `listener` when the colours may have changed; return the function that stops this. */
export function onColours(listener) {
  const system = matchMedia("(prefers-color-scheme: dark)");
  system.addEventListener("change", listener);
  const stop = theme.listen(listener);
  return () => {
    system.removeEventListener("change", listener);
    stop();
  };
}

/** Return a colour of the style sheet as a canvas needs it, such as `colour("--fill", "ok")`. */
export function colour(variable, tone = "") {
  const probe = document.body.appendChild(document.createElement("i"));
  probe.className = tone;
  probe.style.color = `var(${variable})`;
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}
