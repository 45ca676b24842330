// Consumer groups: their list, one group, and the dialog that moves its position.

import { get, post } from "./api.js";
import {
  button,
  dialog,
  element,
  field,
  fill,
  finder,
  form,
  heading,
  link,
  note,
  paged,
  row,
  submit,
  table,
} from "./dom.js";
import { queues } from "./queues.js";
import { count, duration } from "./text.js";

/** @type {import("./dom.js").Column[]} */
const LAG = [
  ["Lag in messages", (it) => count(it.lag), "number"],
  ["Lag in time", (it) => duration(it.seconds), "number"],
];

/** @type {import("./dom.js").Column[]} */
const GROUPS = [
  ["Group", ({ id, protocol }) => link(id, "group", { group: id, protocol })],
  ["Protocol", (it) => it.protocol],
  ["Members", (it) => count(it.members), "number"],
  ...LAG,
];

/** @type {import("./dom.js").Column[]} */
const POSITIONS = [
  ["Stream", ({ stream, partition, position }) => link(stream, "stream", { stream, partition, at: position ?? 0 })],
  ["Partition", (it) => it.partition, "number"],
  ["Reads next", (it) => it.position ?? "no position", "number"],
  ["End", (it) => it.end, "number"],
  ...LAG,
];

/** @type {import("./dom.js").Column[]} */
const MEMBERS = [
  ["Consumer", (it) => it.id],
  ["Reads", (it) => it.reads.join(", ")],
];

/** @type {import("./dom.js").Column[]} */
const MOVES = [
  ["Partition", (it) => it.partition],
  ["From", (it) => it.from ?? "no position", "number"],
  ["To", (it) => it.to, "number"],
];

/** @param {import("./app.js").Visit} visit */
export function groups(visit) {
  const draw = async () => paged(visit, "Groups", GROUPS, await get("groups", visit.parameters), "No groups.");
  return [element("h1", {}, "Groups"), finder(visit, "Find a group"), visit.refreshing(draw), queues(visit)];
}

/** @param {import("./app.js").Visit} visit */
export function group(visit) {
  const id = visit.parameters.group;
  const draw = async () => {
    const it = await get("group", visit.parameters);
    const none = it.member_count
      ? `Members: ${count(it.member_count)}. The command "liftbridge-admin groups describe --kafka" names them.`
      : "No members.";
    return [
      paged(visit, "Positions", POSITIONS, it, "The group has committed no position."),
      it.may_move &&
        it.member_count === 0 &&
        row(button("Move the position", () => move(visit, it.rows[0]?.stream))),
      heading("Members"),
      it.members.length ? table("Members", MEMBERS, it.members) : note(none),
    ];
  };
  return [element("h1", {}, id), visit.refreshing(draw)];
}

function move(visit, stream) {
  const { group: id, protocol } = visit.parameters;
  const outcome = element("div");
  const preview = async (wanted) => {
    const send = (isPreview) => post("move", { ...wanted, group: id, protocol, preview: isPreview });
    const apply = async () => {
      await send(false);
      made.close();
      await visit.refresh();
    };
    fill(outcome, table("Preview", MOVES, (await send(true)).rows), form("row", apply, submit("Move")));
  };
  const fields = [
    field("Stream", "stream", { value: stream, required: true }),
    field("To: start, end, an offset or a time", "to", { value: "start", required: true }),
  ];
  const wish = form("row", preview, fields, submit("Preview"));
  // The button that moves must never stand below other words than those of its preview.
  wish.oninput = () => fill(outcome);
  const made = dialog(`Move the position: ${id}`, wish, outcome);
}
