// A chart of figures over time, with axes. It shows the values under the pointer, or else the newest ones.

import { element, fill, toned } from "./dom.js";
import { rate, size } from "./text.js";

/** @typedef {{name: string, values: (number | null)[]}} Line Its values are oldest first, and null if unknown. */
/** @typedef {{endsAt: number, stepSeconds: number}} Times When the last value was measured, in ms since 1970. */
/** @typedef {{text: (value: number) => string, base: number}} Unit An axis ends at a round multiple of its base. */

/** @type {Unit} */
export const MESSAGES = { text: rate, base: 1000 };
/** @type {Unit} */
export const BYTES = { text: size, base: 1024 };

/** The chart is drawn anew every few seconds, and must keep showing the values under a resting pointer. */
let pointed = { title: "", index: 0 };
addEventListener("hashchange", () => (pointed = { title: "", index: 0 }));

/** The top of the axis. Its half is a round number too. @param {number} peak @param {Unit} unit */
function roundAbove(peak, { base }) {
  const scale = base ** Math.floor(Math.log(Math.max(1, peak)) / Math.log(base));
  const steps = [2, 4, 6, 10, 20, 40, 60, 100, 200, 400, 600, base];
  return scale * (steps.find((step) => step * scale >= peak) ?? base);
}

/** An unknown value interrupts the line. A lone value is a dot. @param {Line} line @param {number} top */
function pathOf({ values }, top) {
  const parts = values.map((value, index) => {
    if (value === null) return "";
    const point = `${index},${(100 - (100 * value) / top).toFixed(1)}`;
    return values[index - 1] == null ? `M${point}h0` : `L${point}`;
  });
  return parts.join("");
}

/** @param {string} title @param {Line[]} lines @param {Times} times @param {Unit} unit */
export function chart(title, lines, { endsAt, stepSeconds }, unit) {
  const last = lines[0].values.length - 1;
  const top = roundAbove(Math.max(0, ...lines.flatMap((line) => line.values.map(Number))), unit);
  const timeAt = (/** @type {number} */ index) => new Date(endsAt - (last - index) * stepSeconds * 1000).toISOString();
  const tickAt = (/** @type {number} */ index) =>
    stepSeconds < 600 ? timeAt(index).slice(11, 16) : timeAt(index).slice(5, 16).replace("T", " ");
  const spans = (/** @type {string[]} */ texts) => texts.map((text) => element("span", {}, text));

  const time = toned("", "quiet");
  const legend = element("div", { class: "legend" });
  const cursor = element("path", { class: "cursor" });
  const show = () => {
    const isPointed = pointed.title === title;
    const index = isPointed ? Math.min(pointed.index, last) : last;
    cursor.setAttribute("d", isPointed ? `M${index},0v100` : "");
    fill(time, `${timeAt(index).slice(11, 19)} UTC`);
    const entries = lines.map(({ name, values }, number) => {
      const value = values[index];
      const figure = element("strong", {}, value === null ? "unknown" : unit.text(value));
      return element("span", { class: `line-${number}` }, name, figure);
    });
    fill(legend, entries);
  };
  const pointAt = (/** @type {number | null} */ index) => {
    pointed = { title: index === null ? "" : title, index: Math.max(0, Math.min(last, index ?? 0)) };
    show();
  };
  const onpointer = (/** @type {PointerEvent} */ event) => {
    const { left, width } = plot.getBoundingClientRect();
    pointAt(Math.round((last * (event.clientX - left)) / width));
  };
  const onkeydown = (/** @type {KeyboardEvent} */ { key }) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[key];
    if (step) pointAt((pointed.title === title ? pointed.index : last) + step);
  };
  const plot = element(
    "svg",
    {
      viewBox: `0 0 ${last} 100`,
      preserveAspectRatio: "none",
      onpointermove: onpointer,
      onpointerdown: onpointer,
      // A finger leaves as soon as it is lifted, and would hide the values until then.
      onpointerleave: (/** @type {PointerEvent} */ event) => event.pointerType !== "touch" && pointAt(null),
    },
    element("path", { class: "grid", d: `M0,0h${last}M0,50h${last}M0,100h${last}` }),
    lines.map((line, number) => element("path", { class: `line-${number}`, d: pathOf(line, top) })),
    cursor,
  );
  show();
  return element(
    "div",
    { class: "card chart", role: "group", "aria-label": title, tabindex: 0, onkeydown },
    element("div", { class: "axis" }, toned(title, "quiet"), time),
    legend,
    element(
      "div",
      { class: "plot", "aria-hidden": "true" },
      element("div", { class: "axis upright" }, spans([top, top / 2, 0].map(unit.text))),
      plot,
      element("div", { class: "axis below" }, spans([0, last / 2, last].map(tickAt))),
    ),
  );
}
