// Queues: their list, one queue, and its dead letters.

import { get, post } from "./api.js";
import {
  address,
  ask,
  askForName,
  button,
  element,
  fill,
  heading,
  link,
  note,
  paged,
  row,
  status,
  table,
  toned,
} from "./dom.js";
import { move } from "./moves.js";
import { count, duration, firstLine } from "./text.js";

/** @type {import("./dom.js").Column} */
const BACKLOG = ["Backlog", (it) => count(it.backlog), "number"];
/** @type {import("./dom.js").Column} */
const OLDEST = ["Oldest open", (it) => (it.seconds ? duration(it.seconds) : "–"), "number"];

/** @type {import("./dom.js").Column[]} */
const QUEUES = [
  ["Queue", ({ name }) => link(name, "queue", { queue: name })],
  ["Streams", (it) => it.streams.join(", ")],
  ["Members", (it) => count(it.members), "number"],
  BACKLOG,
  ["Open", (it) => count(it.open), "number"],
  OLDEST,
  ["Dead so far", (it) => count(it.dead), "number"],
  ["Trouble", (it) => toned(it.troubles[0] ?? "", "warn")],
];

/** @type {import("./dom.js").Column[]} */
const PARTITIONS = [
  ["Stream", ({ stream, partition, oldest }) => link(stream, "stream", { stream, partition, at: oldest })],
  ["Partition", (it) => it.partition, "number"],
  ["First not done", (it) => it.oldest, "number"],
  BACKLOG,
  ["Given", (it) => count(it.given), "number"],
  ["Waiting", (it) => count(it.waiting), "number"],
  ["Leaving", (it) => count(it.leaving), "number"],
  OLDEST,
];

/** @type {import("./dom.js").Column[]} */
const LETTERS = [
  ["Time", (it) => it.message.time, "code"],
  [
    "Original",
    ({ stream, partition, offset }) =>
      link(`${stream}/${partition}/${offset}`, "stream", { stream, partition, at: offset }),
  ],
  ["Tries", (it) => it.tries, "number"],
  ["Reason", (it) => it.reason],
  ["Error", (it) => it.error],
  ["Value", (it) => firstLine(it.message.value), "code"],
];

/** @type {import("./dom.js").Column[]} */
const SETTINGS = [
  ["Setting", ([name]) => name, "code"],
  ["Value", ([, value]) => value, "code"],
];

/** Shows nothing while there is no queue. @param {import("./app.js").Visit} visit */
export function queues(visit) {
  return visit.refreshing(async () => {
    const found = await get("queues", visit.parameters);
    return found.count ? [heading("Queues"), paged(visit, "Queues", QUEUES, found, "No more queues.")] : [];
  });
}

/** @param {import("./app.js").Visit} visit */
export function queue(visit) {
  const outcome = status();
  const draw = async () => {
    const it = await get("queue", visit.parameters);
    return [
      it.members.length > 0
        ? note("Stop its members to move it or to delete it.")
        : it.may_replay && changes(visit, it.summary),
      paged(visit, "Partitions", PARTITIONS, { ...it, missing: it.summary.troubles }, "The queue has no stream."),
      heading("Members"),
      note(it.members.join(", ") || "No members."),
      heading("Dead letters"),
      it.has_letters ? await letters(visit, it.may_replay, outcome) : note("The queue drops failed messages."),
      heading("Settings"),
      table("Settings", SETTINGS, it.settings),
    ];
  };
  return [element("h1", {}, visit.parameters.queue), outcome, visit.refreshing(draw)];
}

/** @param {import("./app.js").Visit} visit @param {{name: string, streams: string[], backlog: string, open: number}} summary */
function changes(visit, { name, streams, backlog, open }) {
  const remove = () => {
    const action = () => post("delete-queue", { name }).then(() => (location.hash = address("groups")));
    const loss = `The queue forgets which messages are done. ${count(backlog)} wait, and ${count(open)} are open.`;
    askForName(
      "Delete",
      "queue",
      name,
      action,
      note(loss, "warn"),
      note("The messages and the dead letters stay in their streams."),
    );
  };
  return row(
    button("Move the position", () => move(visit, name, streams, (wish) => post("move-queue", wish, { queue: name }))),
    button("Delete", remove, { class: "bad" }),
  );
}

/** @param {import("./app.js").Visit} visit @param {boolean} mayReplay @param {Element} outcome */
async function letters(visit, mayReplay, outcome) {
  // A user may be allowed to see the queue, and not its messages.
  const found = await get("dead", { queue: visit.parameters.queue }).catch((error) => ({ refusal: error.message }));
  if (found.refusal) return note(found.refusal, "warn");
  if (found.rows.length === 0 && !found.has_more) return note("No dead letter waits.");
  const warning = note("The queue gets the message of each dead letter again. Other readers see nothing.");
  const confirm = () => ask(`Replay: ${visit.parameters.queue}`, "Replay", () => replay(visit, outcome), warning);
  return [
    table("Dead letters", LETTERS, found.rows),
    found.has_more && note('These are the oldest. The command "liftbridge-admin queues dead" lists all.'),
    mayReplay && row(button("Replay all", confirm)),
  ];
}

/** @param {import("./app.js").Visit} visit @param {Element} outcome */
async function replay(visit, outcome) {
  let [replayed, gone, from] = [0, 0, null];
  do {
    const part = await post("replay", { queue: visit.parameters.queue, from });
    [replayed, gone, from] = [replayed + part.replayed, gone + part.gone, part.next];
    const advice = ` Originals that are gone: ${count(gone)}. See "liftbridge-admin queues replay --publish".`;
    fill(outcome, `Messages that the queue has again: ${count(replayed)}.`, gone > 0 && advice);
  } while (from);
  await visit.refresh();
}
