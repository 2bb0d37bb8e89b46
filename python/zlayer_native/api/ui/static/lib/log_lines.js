// The last lines of a log, put together from the pieces that the API sends.

import { readable } from "./guard_notes.js";

export const LINES_MAX = 2000;
const LINE_CHARACTERS_MAX = 4000;
/** A terminal's colours and cursor movements. */
const ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;

export class LogLines {
  /** `{id, replica, node_name, stream, at_ms, text}`, oldest first. */
  lines = [];
  /** Whether older lines were dropped. */
  isCut = false;
  #count = 0;
  /** The line that has no end yet, by replica and stream. */
  #unfinished = new Map();

  add({ text, ...source }) {
    const key = `${source.replica} ${source.fence} ${source.stream}`;
    const parts = text.split("\n");
    // Lines that would be dropped at once are not looked at.
    if (parts.splice(0, parts.length - LINES_MAX - 2).length) this.#unfinished.delete(key);
    parts.forEach((part, index) => {
      const isEnded = index < parts.length - 1;
      if (!part && !isEnded) return;
      let line = this.#unfinished.get(key);
      if (!line) this.lines.push((line = { ...source, id: this.#count++, text: "" }));
      // A progress bar returns to the start of its line, and writes it again.
      let shown = (line.text + part).replace(ESCAPES, "").split(/\r+(?=[^\r])/).at(-1);
      if (isEnded && source.stream === "guard") shown = readable(shown);
      line.text = shown.length > LINE_CHARACTERS_MAX ? `${shown.slice(0, LINE_CHARACTERS_MAX)}…` : shown;
      if (isEnded) this.#unfinished.delete(key);
      else this.#unfinished.set(key, line);
    });
    if (this.lines.length > LINES_MAX) this.#dropOldest();
  }

  #dropOldest() {
    this.lines = this.lines.slice(-LINES_MAX);
    this.isCut = true;
    for (const [key, line] of this.#unfinished) if (line.id < this.lines[0].id) this.#unfinished.delete(key);
  }
}
