// Cards with one figure, and their small charts.

import { element, toned } from "./dom.js";

/** @typedef {{age: number, value: number}} Sample A value, and how many seconds ago it was measured. */

/** A chart shows at most this much time. */
export const CHART_SECONDS = 15 * 60;

/** @param {string} title @param {unknown} figure @param {...unknown} more */
export const card = (title, figure, ...more) =>
  element("div", { class: "card" }, toned(title, "quiet"), element("strong", {}, figure), more);

/** @param {number[]} rates Newest first. @param {number} interval The seconds between them. @returns {Sample[]} */
export const samplesOf = (rates, interval) => rates.map((value, index) => ({ age: index * interval, value }));

/** @param {Sample[]} samples Newest first. @param {number} seconds The time from the left edge to the right one. */
export function chart(samples, seconds = CHART_SECONDS) {
  const peak = Math.max(0, ...samples.map((it) => it.value));
  const points = samples.map((it) => `${seconds - it.age},${99 - (96 * it.value) / (peak || 1)}`).join(" ");
  return element(
    "svg",
    { viewBox: `0 0 ${seconds} 100`, preserveAspectRatio: "none", "aria-hidden": "true" },
    element("polygon", { points: `${seconds},100 ${points} ${seconds - (samples.at(-1)?.age ?? 0)},100` }),
    element("polyline", { points }),
  );
}
