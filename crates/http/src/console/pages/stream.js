// One stream: its messages, partitions and settings, and the changes that the user may make.

import { get, post } from "./api.js";
import { address, ask, button, dialog, element, field, heading, link, note, paged, row, table, toned } from "./dom.js";
import { messages } from "./messages.js";
import { shownState } from "./streams.js";
import { transactions } from "./transactions.js";

/** @type {import("./dom.js").Column[]} */
const SETTINGS = [
  ["Setting", (it) => it.name, "code"],
  ["Value", (it) => it.value, "code"],
  ["Set by", (it) => (it.own ? "this stream" : "the server")],
];

/** @param {import("./app.js").Visit} visit */
export async function stream(visit) {
  const name = visit.parameters.stream;
  const describe = () => get("stream", { stream: name, skip: visit.parameters.skip });
  const first = await describe();
  return [
    element("h1", {}, name),
    first.may.includes("Subscribe") ? messages(visit, first) : note("You may not read the messages of this stream."),
    heading("Partitions"),
    visit.refreshing(async () => {
      const it = await describe();
      return [
        paged(visit, "Partitions", partitionColumns(name, it.may), it, "No partitions."),
        changes(visit, name, it),
      ];
    }),
    transactions(visit, name),
    element("details", {}, element("summary", {}, "Settings"), table("Settings", SETTINGS, first.settings)),
  ];
}

/** @returns {import("./dom.js").Column[]} */
function partitionColumns(name, may) {
  const explain = async (partition) => {
    const { lines } = await get("explain", { stream: name, partition }).catch((error) => ({ lines: [error.message] }));
    dialog(
      `Partition ${partition}`,
      lines.map((line) => element("p", {}, line)),
    );
  };
  const explainer = (id) => button(id, () => explain(id), { class: "link", "aria-label": `Explain partition ${id}` });
  return [
    ["Partition", ({ id }) => (may.includes("ExplainPartition") ? explainer(id) : id)],
    ["Leader", (it) => it.leader ?? "–"],
    ["Replicas", (it) => it.replicas.join(", ")],
    ["In sync", (it) => it.in_sync.join(", ")],
    ["State", (it) => shownState(it.state)],
  ];
}

function changes(visit, name, { subject, may, paused, readonly }) {
  const offer = (verb, text, change) => {
    const action = () => change().then(() => visit.refresh());
    return button(verb, () => ask(`${verb}: ${name}`, verb, action, note(text)));
  };
  const setReadonly = () => post("readonly", { name, on: !readonly });
  return row(
    may.includes("PauseStream") &&
      !paused &&
      offer("Pause", "Its partitions close, and their subscriptions end.", () => post("pause", { name })),
    may.includes("SetStreamReadonly") &&
      (readonly
        ? offer("Make writable", "The stream takes publishes again.", setReadonly)
        : offer("Make read-only", "The stream refuses publishes.", setReadonly)),
    may.includes("DeleteStream") && button("Delete", () => confirmDeletion(name), { class: "bad" }),
    may.includes("Publish") && element("span", {}, link("Publish a message", "publish", { stream: name })),
    toned(`Subject: ${subject}`, "quiet"),
  );
}

function confirmDeletion(name) {
  const action = async ({ typed }) => {
    if (typed !== name) throw new Error("That is not the name of this stream.");
    await post("delete", { name });
    location.hash = address("streams");
  };
  ask(
    `Delete: ${name}`,
    "Delete",
    action,
    note("All its messages are deleted for good."),
    field("Type its name", "typed"),
  );
}
