// The difference between two texts, line by line.

import { element, note } from "./dom.js";

/** Above this many pairs of changed lines, no common lines are searched between the first and the last change. */
const PAIRS_MAX = 4_000_000;
/** How many unchanged lines are shown around a change. */
const CONTEXT_LINES = 5;
const TONES = { " ": null, "-": "bad", "+": "good" };

/** @typedef {{mark: " " | "-" | "+", text: string}} Line */

/** @param {Line["mark"]} mark @param {string[]} texts @returns {Line[]} */
const marked = (mark, texts) => texts.map((text) => ({ mark, text }));

/** Keeps the longest common subsequence. @param {string[]} before @param {string[]} after @returns {Line[]} */
function align(before, after) {
  if (before.length * after.length > PAIRS_MAX) return [...marked("-", before), ...marked("+", after)];
  const common = Array.from({ length: before.length + 1 }, () => new Uint16Array(after.length + 1));
  before.forEach((one, row) =>
    after.forEach((other, column) => {
      const skipping = Math.max(common[row][column + 1], common[row + 1][column]);
      common[row + 1][column + 1] = one === other ? common[row][column] + 1 : skipping;
    }),
  );
  /** @type {Line[]} */
  const lines = [];
  let row = before.length;
  let column = after.length;
  while (row > 0 || column > 0) {
    if (column > 0 && common[row][column - 1] === common[row][column]) {
      lines.push({ mark: "+", text: after[--column] });
    } else if (common[row - 1][column] === common[row][column]) {
      lines.push({ mark: "-", text: before[--row] });
    } else {
      lines.push({ mark: " ", text: before[--row] });
      column -= 1;
    }
  }
  return lines.reverse();
}

/** @param {string[]} before @param {string[]} after @returns {Line[]} */
function compare(before, after) {
  const shorter = Math.min(before.length, after.length);
  let start = 0;
  while (start < shorter && before[start] === after[start]) start += 1;
  let end = 0;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end += 1;
  const middle = align(before.slice(start, before.length - end), after.slice(start, after.length - end));
  return [...marked(" ", before.slice(0, start)), ...middle, ...marked(" ", before.slice(before.length - end))];
}

/** @param {string} before @param {string} after */
export function difference(before, after) {
  const lines = compare(before.split(/\r?\n/), after.split(/\r?\n/));
  if (lines.every((line) => line.mark === " ")) return note("They do not differ.");
  /** @param {number} at */
  const isShown = (at) =>
    lines.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some((line) => line.mark !== " ");
  const shown = element("pre", { tabindex: 0, role: "region", "aria-label": "Difference" });
  lines.forEach(({ mark, text }, at) => {
    if (isShown(at)) shown.append(element("span", { class: TONES[mark] }, `${mark} ${text}\n`));
    else if (at === 0 || isShown(at - 1)) shown.append("  …\n");
  });
  return shown;
}
