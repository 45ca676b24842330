// The list of streams, and the dialog that creates one.

import { get, post } from "./api.js";
import { address, ask, button, choice, element, field, finder, link, paged, toned } from "./dom.js";
import { count, rate, size } from "./text.js";

/** The state of a partition as a word in its colour. @param {string | null} state */
export const shownState = (state) => toned(state ?? "ok", state ? (state === "no leader" ? "bad" : "warn") : "good");

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Name", ({ name }) => link(name, "stream", { stream: name })],
  ["Partitions", (it) => count(it.partitions), "number"],
  ["Messages/s", (it) => rate(it.rate), "number"],
  ["Size", (it) => size(it.bytes), "number"],
  ["Retention", (it) => it.retention.join(", ") || "no limit"],
  ["Groups", (it) => it.groups || "–", "number"],
  ["Worst lag", (it) => count(it.lag), "number"],
  [
    "State",
    ({ states }) =>
      states.length ? states.map((state, index) => [index > 0 && ", ", shownState(state)]) : shownState(null),
  ],
];

/** @param {import("./app.js").Visit} visit */
export function streams(visit) {
  const orders = Object.entries({ name: "Name", rate: "Messages/s", size: "Size", lag: "Worst lag" });
  const draw = async () => paged(visit, "Streams", COLUMNS, await get("streams", visit.parameters), "No streams.");
  return [
    element("h1", {}, "Streams"),
    finder(
      visit,
      "Find a stream",
      choice("Sort by", "sort", orders, visit.parameters.sort),
      button("Create a stream", create),
    ),
    visit.refreshing(draw),
  ];
}

function create() {
  const one = { type: "number", min: 1, value: 1, required: true };
  const action = async ({ name, partitions, replicas }) => {
    await post("create", { name, partitions: Number(partitions), replicas: replicas ? Number(replicas) : null });
    location.hash = address("stream", { stream: name });
  };
  const fields = [
    field("Name", "name", { required: true }),
    field("Partitions", "partitions", one),
    field("Replicas", "replicas", { type: "number", min: 1, placeholder: "3, or all servers if fewer" }),
  ];
  ask("Create a stream", "Create", action, fields);
}
