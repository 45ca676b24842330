// Queues: their list, and one queue.

import { get, queuePath } from "./api.js";
import { letters } from "./dead_letters.js";
import { button, element, heading, link, note, paged, row, status, table, toned } from "./dom.js";
import { charts } from "./history.js";
import { changes, create } from "./queue_changes.js";
import { duration, figure } from "./text.js";

/** @typedef {import("./dom.js").Column} Column */

/** @param {string} title @param {string} name @returns {Column} */
const number = (title, name, text = figure) => [title, (it) => text(it[name]), "number"];

const BACKLOG = [
  number("Backlog", "backlog"),
  number("Its age", "backlog_seconds", duration),
  number("Delayed", "delayed"),
  number("Blocked", "blocked"),
];
const OLDEST = number("Pending for", "open_seconds", duration);

/** @type {Column[]} */
const SUMMARY = [
  ["State", state],
  number("Workers", "member_count"),
  ...BACKLOG,
  number("Pending", "open"),
  OLDEST,
  number("Dead so far", "dead"),
];

/** @type {Column[]} */
const QUEUES = [
  ["Queue", ({ name }) => link(name, "queue", { queue: name })],
  ["Streams", (it) => it.streams.join(", ")],
  ...SUMMARY,
  ["Trouble", (it) => toned(it.troubles[0] ?? "", "warn wraps")],
];

/** @type {Column[]} */
const PARTITIONS = [
  ["Stream", ({ stream, partition, oldest }) => link(stream, "stream", { stream, partition, at: oldest })],
  number("Partition", "partition", String),
  number("First not done", "oldest", String),
  ...BACKLOG,
  number("In flight", "given"),
  number("Retrying", "waiting"),
  number("Dead-lettering", "leaving"),
  OLDEST,
];

/** @type {Column[]} */
const SETTINGS = [
  ["Setting", ([name]) => name, "code"],
  ["Value", ([, value]) => value, "code"],
];

/** @param {import("./queue_changes.js").Queue} queue */
function state({ paused, reports, troubles, member_count, given, backlog, waiting }) {
  if (paused) return toned("paused", "warn");
  // A worker by HTTP has no connection, and shows only by its messages.
  if (!reports && member_count === 0 && !given && (backlog || waiting)) return toned("no workers", "warn");
  return troubles.length ? toned("trouble", "warn") : toned("ok", "good");
}

/** @param {import("./app.js").Visit} visit */
export function queues(visit) {
  const draw = async () => {
    const found = await get("v1/queues", { find: visit.parameters.find, skip: visit.parameters.skip });
    return paged(visit, "Queues", QUEUES, { ...found, rows: found.queues }, "No queues.");
  };
  return [heading("Queues"), row(button("Create a queue", create)), visit.refreshing(draw)];
}

/** @param {import("./app.js").Visit} visit */
export function queue(visit) {
  const outcome = status();
  const draw = async () => {
    const it = await get(queuePath(visit.parameters.queue), { skip: visit.parameters.skip });
    const partitions = { count: it.partition_count, rows: it.partitions };
    return [
      table("Summary", [...SUMMARY, number("Missed", "missed")], [it]),
      it.troubles.map((/** @type {string} */ line) => note(line, "warn")),
      it.may_change && changes(visit, it),
      await charts(visit, "queue", it.name),
      paged(visit, "Partitions", PARTITIONS, partitions, "The queue has no stream."),
      heading("Workers"),
      note(it.members.join(", ") || (it.member_count === null ? "Unknown." : "No worker is connected.")),
      heading("Dead letters"),
      await letters(visit, it, outcome),
      heading("Settings"),
      table("Settings", SETTINGS, Object.entries({ owner: it.owner ?? "–", ...it.settings })),
    ];
  };
  return [element("h1", {}, visit.parameters.queue), outcome, visit.refreshing(draw)];
}
