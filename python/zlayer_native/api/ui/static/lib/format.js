// Numbers, times and commands as text.

import { hasProjects, project } from "./route.js";
import { usesUtc } from "./settings.js";

const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

export const number = (value) => (value == null ? "–" : NUMBER.format(value));

export const sum = (values) => values.reduce((total, value) => total + value, 0);

/** `1 node`, `2 nodes` */
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** `2 suspect`, `1 has left` */
export const inState = (count, state) =>
  `${number(count)}\u00a0${state === "Left" ? (count === 1 ? "has left" : "have left") : state.toLowerCase()}`;

/** Split a verdict's reason at the semicolons that are not within a command. */
export const reasonsIn = (text = "") => text.match(/(?:`[^`]*`|(?!; )[^])+(?:; )?/g)?.map((part) => part.replace(/; $/, "")) ?? [];

/** `rolled_back` as `rolled back` */
export const words = (name) => String(name).replaceAll("_", " ");

/** Begin with a capital, unless the first word is a name such as `web.0`. */
export const capital = (text) => text.replace(/^[a-z](?=[a-z]*([ :,]|\.?$))/, (letter) => letter.toUpperCase());

export function bytes(count) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(count, 1)) / 10), units.length - 1);
  return `${number(count / 1024 ** power)} ${units[power]}`;
}

/** Return milliseconds in the largest unit that gives two or more. */
export function duration(ms) {
  if (ms == null) return "–";
  const seconds = Math.max(Math.floor(ms / 1000), 0);
  for (const [unit, size] of [["d", 86400], ["h", 3600], ["min", 60]]) {
    if (seconds >= 2 * size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${seconds} s`;
}

/** Format a measured time. A server that has measured none reports 0. */
export const micros = (us) => (!us ? "–" : us < 1000 ? `${us} µs` : `${number(us / 1000)} ms`);

/** `2026-12-24 18:00:00`, in the time zone that the user has chosen. */
export function dateTime(ms) {
  const offset = usesUtc.value ? 0 : new Date(ms).getTimezoneOffset() * 60000;
  const date = new Date(ms - offset);
  if (Number.isNaN(date.getTime())) return "–";
  return date.toISOString().slice(0, 19).replace("T", " ") + (usesUtc.value ? " UTC" : "");
}

export const timeOfDay = (ms) => dateTime(ms).slice(11, 19);

function quoted(word) {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Return the option that makes a command list the same projects as the page. */
export const allOption = () => !project && hasProjects.value && "-A";

/** Return a `zlayerd` command that a shell reads as these words. Lists are flattened; `false`, null and "" are left out. */
export function command(...parts) {
  const isOfCluster = ["node", "raft"].includes(parts[0]);
  const kept = [parts, project && !isOfCluster && ["--project", project]].flat(Infinity).filter((part) => part || part === 0);
  return ["zlayerd", ...kept.map((part) => quoted(String(part)))].join(" ");
}
