// Consumer groups: their list, and one group.

import { get, post, send } from "./api.js";
import { address, askForName, button, element, finder, heading, link, note, paged, row, table } from "./dom.js";
import { card, cards } from "./figures.js";
import { charts } from "./history.js";
import { move } from "./moves.js";
import { queues } from "./queues.js";
import { count, duration, figure } from "./text.js";

export const groupLink = ({ id, protocol }) =>
  protocol === "queue" ? link(id, "queue", { queue: id }) : link(id, "group", { group: id, protocol });

/** @type {import("./dom.js").Column[]} */
export const LAG = [
  ["Lag in messages", (it) => (it.beyond_end ? "beyond the end" : figure(it.lag)), "number"],
  ["Lag in time", (it) => duration(it.lag_time_unknown ? null : it.lag_seconds), "number"],
];

/** @type {import("./dom.js").Column[]} */
const GROUPS = [
  ["Group", groupLink],
  ["Protocol", (it) => it.protocol],
  ["Members", (it) => count(it.member_count), "number"],
  ...LAG,
];

/** @type {import("./dom.js").Column[]} */
const POSITIONS = [
  ["Stream", ({ stream, partition, position }) => link(stream, "stream", { stream, partition, at: position ?? 0 })],
  ["Partition", (it) => it.partition, "number"],
  ["Reads next", (it) => it.position ?? "no position", "number"],
  ["End", (it) => it.end, "number"],
  ...LAG,
  ["Member", (it) => it.member ?? "–"],
];

/** @type {import("./dom.js").Column[]} */
const MEMBERS = [
  ["Member", (it) => it.id],
  [
    "Reads",
    (it) => it.reads.map(({ stream, partitions }) => `${stream}: ${partitions.join(", ")}`).join("; ") || "nothing",
    "prose",
  ],
];

/** @param {import("./app.js").Visit} visit */
export function groups(visit) {
  const draw = async () => {
    const found = await get("v1/groups", { find: visit.parameters.find, skip: visit.parameters.skip });
    return paged(visit, "Groups", GROUPS, { ...found, rows: found.groups }, "No groups.");
  };
  return [element("h1", {}, "Groups"), finder(visit, "Find a group"), visit.refreshing(draw), queues(visit)];
}

/** @param {import("./app.js").Visit} visit */
export function group(visit) {
  const { group: id, protocol, skip } = visit.parameters;
  const path = `v1/groups/${encodeURIComponent(id)}`;
  const draw = async () => {
    const it = await get(path, { protocol, skip });
    const kind =
      it.protocol === "kafka"
        ? `A group of Kafka's clients, in the state ${it.state}.`
        : "A group of Liftbridge's clients.";
    const positions = { count: it.partition_count, rows: it.partitions, missing: it.missing };
    return [
      cards(...LAG.map(([title, cell]) => card(title, cell(it))), card("Members", count(it.member_count))),
      note(kind),
      it.beyond_end && note("Its position is beyond the end of a partition, so it may skip messages.", "warn"),
      it.member_count > 0 ? note("Stop its members to move it or to delete it.") : changes(visit, path, it),
      await charts(visit, it.protocol, id),
      paged(visit, "Positions", POSITIONS, positions, "The group has committed no position."),
      heading("Members"),
      it.members.length ? table("Members", MEMBERS, it.members) : note("No members."),
    ];
  };
  return [element("h1", {}, id), visit.refreshing(draw)];
}

function changes(visit, path, { id, protocol, allowed, streams }) {
  const remove = () => {
    const action = () => send("DELETE", path, undefined, { protocol }).then(() => (location.hash = address("groups")));
    const loss = `Its positions are lost, in ${streams.join(", ") || "no stream"}. A new member begins as in a new group.`;
    askForName("Delete", "group", id, action, note(loss, "warn"));
  };
  const sendMove = (wish) => post(`${path}/move`, wish, { protocol });
  return row(
    allowed.includes("JoinConsumerGroup") && button("Move the position", () => move(visit, id, streams, sendMove)),
    allowed.includes(protocol === "kafka" ? "LeaveConsumerGroup" : "JoinConsumerGroup") &&
      button("Delete", remove, { class: "bad" }),
  );
}
