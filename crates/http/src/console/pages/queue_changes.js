// The dialogs that create, change, pause, move and delete a queue.

import { post, queuePath, send } from "./api.js";
import { address, ask, askForName, button, element, field, note, row, toned } from "./dom.js";
import { jobsAtStake } from "./jobs_at_stake.js";
import { move } from "./moves.js";
import { figure } from "./text.js";

/** @typedef {Record<string, string>} Values */
/** @typedef {{name: string, streams: string[], settings: Values, paused: boolean, reports: boolean, may_change: boolean,
 *   member_count: number, backlog: number, open: number, given: number, waiting: number, troubles: string[]}} Queue */

/** The label and the hint of each field. */
const FIELDS = {
  streams: ["Streams", "such as orders, refunds"],
  lock: ["Lock", "30s"],
  tries: ["Tries", "5"],
  retry: ["Delays of retries", "1s,10s,1m,10m"],
  order: ["Order: none or key", "none"],
  start: ["Start: earliest, new or a time", "earliest"],
  "open-max": ["Most pending messages", "100000"],
  "dead-letter": ["Dead letter stream, or drop", "NAME.dead"],
};

/** @param {Values} values */
function fields(values) {
  const inputs = Object.entries(FIELDS).map(([name, [label, placeholder]]) =>
    field(label, name, { placeholder, value: values[name], required: name in values }),
  );
  return element("div", { class: "fields" }, inputs);
}

/** Only what was changed, so that another user's change stays. @param {Values} values @param {Values} before */
function bodyOf(values, before) {
  const changed = Object.entries(values).filter(([name, value]) => value !== (before[name] ?? ""));
  const { name, streams, ...settings } = Object.fromEntries(changed);
  return { name, streams: streams?.split(/[\s,]+/).filter(Boolean), settings };
}

export function create() {
  const action = async (/** @type {Values} */ values) => {
    await post("v1/queues", bodyOf(values, {}));
    location.hash = address("queue", { queue: values.name });
  };
  ask("Create a queue", "Create", action, field("Name", "name", { required: true }), fields({ streams: "" }));
}

/** @param {import("./app.js").Visit} visit @param {Queue} queue */
export function changes(visit, { name, streams, settings, paused, member_count, backlog, open }) {
  const patch = (/** @type {object} */ body) => send("PATCH", queuePath(name), body).then(() => visit.refresh());
  const unfinished = (/** @type {string} */ consequence) =>
    streams.map((stream) => jobsAtStake(stream, consequence, (jobs) => jobs.queue === name));
  const change = () => {
    const before = { ...settings, streams: streams.join(", ") };
    const action = (/** @type {Values} */ values) => patch(bodyOf(values, before));
    const loss = note("If you take a stream out, the queue forgets which of its messages are done.", "warn");
    ask(`Change: ${name}`, "Change", action, fields(before), loss, unfinished("Without the stream, they never run."));
  };
  const verb = paused ? "Resume" : "Pause";
  const effect = note(paused ? "Workers get messages again." : "Workers get no more messages. Retention goes on.");
  const pause = () => ask(`${verb}: ${name}`, verb, () => patch({ settings: { paused: !paused } }), effect);
  const remove = () => {
    const action = () => send("DELETE", queuePath(name)).then(() => (location.hash = address("groups")));
    const loss = `The queue forgets which messages are done. Backlog: ${figure(backlog)}. Pending: ${figure(open)}.`;
    const stays = note("The messages and the dead letters stay in their streams.");
    askForName("Delete", "queue", name, action, note(loss, "warn"), unfinished("They never run."), stays);
  };
  const seek = () => move(visit, name, streams, (wish) => post("move-queue", wish, { queue: name }));
  return row(
    button("Change", change),
    button(verb, pause),
    member_count > 0
      ? toned("Stop its workers to move it or to delete it.", "quiet")
      : [button("Move the position", seek), button("Delete", remove, { class: "bad" })],
  );
}
