// The list of streams.

import { get } from "./api.js";
import { button, choice, element, finder, link, paged, toned } from "./dom.js";
import { create } from "./stream_changes.js";
import { count, figure, rate, size } from "./text.js";

/** The state of a partition as a word in its colour. @param {string} state */
export const shownState = (state) => toned(state, { ok: "good", "no leader": "bad" }[state] ?? "warn");

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Name", ({ name }) => link(name, "stream", { stream: name })],
  ["Partitions", (it) => count(it.partition_count), "number"],
  ["Messages, at most", (it) => count(it.messages), "number"],
  ["Messages/s", (it) => rate(it.rate), "number"],
  ["Size", (it) => size(it.bytes), "number"],
  ["Retention", (it) => it.retention.join(", ") || "no limit"],
  ["Groups", (it) => it.group_count || "–", "number"],
  ["Worst lag", (it) => (it.group_count ? figure(it.lag) : "–"), "number"],
  [
    "State",
    ({ states }) =>
      states.length ? states.map((state, index) => [index > 0 && ", ", shownState(state)]) : shownState("ok"),
  ],
];

/** @param {import("./app.js").Visit} visit */
export function streams(visit) {
  const orders = Object.entries({
    name: "Name",
    messages: "Messages",
    rate: "Messages/s",
    size: "Size",
    lag: "Worst lag",
  });
  const draw = async () => {
    const { find, sort, skip } = visit.parameters;
    // The servers' own streams would fill the top of the list.
    const found = await get("v1/streams", { find, sort, skip, internal: find?.startsWith("_") || "" });
    return paged(visit, "Streams", COLUMNS, { ...found, rows: found.streams }, "No streams.");
  };
  return [
    element("h1", {}, "Streams"),
    finder(
      visit,
      "Find a stream",
      choice("Sort by", "sort", orders, visit.parameters.sort),
      button("Create a stream", create),
      link("Buckets", "buckets"),
    ),
    visit.refreshing(draw),
  ];
}
