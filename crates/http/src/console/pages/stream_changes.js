// The dialogs that create, change, empty and delete a stream. Each names what is lost.

import { post, send, streamPath } from "./api.js";
import { address, ask, askForName, button, choice, element, field, link, note, row, toned } from "./dom.js";
import { jobsAtStake } from "./jobs_at_stake.js";
import { count, figure, size } from "./text.js";

/** @typedef {Record<string, string>} Values */
/** @typedef {() => Promise<unknown>} Changed Draws the page anew. */
/**
 * @typedef {{name: string, subject: string, allowed: string[], paused: boolean, readonly: boolean, messages: number,
 *   bytes: number, replicas: number, partition_count: number, groups: {id: string, lag: number}[], copy: boolean,
 *   held_back: number, missing: string[]}} Stream
 */

const FLAG = ["true", "false"];

/**
 * The settings that the dialog of a new stream has: a label, choices or an example, and what a change can cost.
 * @type {Record<string, {label: string, values: string[] | string, loss?: string}>}
 */
const USUAL = {
  "retention-max-age": {
    label: "Keep messages for",
    values: "such as 7d; 0 is no limit",
    loss: "Messages that are older are deleted for good, also those that are stored now.",
  },
  "retention-max-bytes": {
    label: "Keep in each partition",
    values: "such as 10GiB; 0 is no limit",
    loss: "A partition that is larger loses its oldest messages for good.",
  },
  "retention-max-messages": {
    label: "Messages in each partition",
    values: "0 is no limit",
    loss: "A partition that has more loses its oldest messages for good.",
  },
  "compact-enabled": {
    label: "Compact by key",
    values: FLAG,
    loss: "Compaction deletes all but the newest message of each key for good.",
  },
  "min-isr": {
    label: "In-sync replicas for a commit",
    values: "a number, or majority",
    loss: "With less than a majority, one failed disk can lose acknowledged messages.",
  },
  sync: {
    label: "Sync to disk",
    values: "commit, never, or such as 100ms",
    loss: "Without `commit`, a loss of power can lose acknowledged messages.",
  },
  compression: { label: "Compression", values: "none, lz4, zstd, snappy, gzip" },
  encryption: { label: "Encrypt", values: FLAG },
  tiered: { label: "Move to the object store", values: FLAG },
  "schema-check": {
    label: "Check against schemas",
    values: ["off", "id", "full", "plain"],
    loss: "The stream refuses each message that fails the check.",
  },
};

/** An empty input means the server's value. @param {string} label @param {string} name @param {string} value */
function settingInput(label, name, value = "") {
  const values = USUAL[name]?.values ?? "";
  if (!Array.isArray(values)) return field(label, name, { value, placeholder: values });
  return choice(
    label,
    name,
    [["", "as the server has it"], ...values.map((it) => /** @type {[string, string]} */ ([it, it]))],
    value,
  );
}

export function create() {
  /** @param {Values} values */
  const action = async ({ name, subject, partitions, replicas, ...given }) => {
    const settings = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== ""));
    const numbers = { partitions: Number(partitions), replicas: Number(replicas) || null };
    await post("v1/streams", { name, subject: subject || null, ...numbers, settings });
    location.hash = address("stream", { stream: name });
  };
  const fields = [
    field("Name", "name", { required: true }),
    field("Subject", "subject", { placeholder: "the name" }),
    field("Partitions", "partitions", { type: "number", min: 1, value: 1, required: true }),
    field("Replicas", "replicas", { type: "number", min: 1, placeholder: "3, or all servers if fewer" }),
    Object.entries(USUAL).map(([name, { label }]) => settingInput(label, name)),
  ];
  const hint = note("A setting that you leave empty has the server's value.");
  ask("Create a stream", "Create", action, element("div", { class: "fields" }, fields), hint);
}

/** @param {string} stream @param {{name: string, value: string, readable: string, own: boolean}} setting @param {Changed} changed */
export function changeSetting(stream, { name, value, readable, own }, changed) {
  /** @param {Values} values */
  const action = (values) =>
    send("PATCH", streamPath(stream), { settings: { [name]: values[name] || null } }).then(changed);
  const [input, loss] = [settingInput("New value", name, own ? value : ""), USUAL[name]?.loss];
  const now = note(`It is ${readable} now. Without a value, the server's configuration applies.`);
  const canRemove = name.startsWith("retention-max-") || name === "compact-enabled";
  const jobs = canRemove && jobsAtStake(stream, "Those whose messages are deleted never run.");
  ask(`Change ${name}: ${stream}`, "Change", action, now, input, loss && note(loss, "warn"), jobs);
}

/** @param {Stream} stream */
function lostMessages({ name, messages, held_back, bytes, groups, missing }) {
  const behind = groups.filter((it) => it.lag === null || it.lag > 0);
  const named = behind.slice(0, 5).map((it) => `${it.id} (${figure(it.lag)})`);
  return [
    note(`All its messages are deleted for good: about ${count(messages + held_back)}, with ${size(bytes)}.`, "warn"),
    missing.map((line) => note(`There may be more. ${line}`, "warn")),
    behind.length > 0 &&
      note(`Groups that have not read them all: ${named.join(", ")}${behind.length > 5 ? ", …" : "."}`, "warn"),
    jobsAtStake(name, "They never run."),
  ];
}

/**
 * The buttons for what the user may do.
 * @param {Stream} stream @param {Changed} changed @param {Changed} emptied Also reads the messages anew.
 */
export function changes(stream, changed, emptied) {
  const { name, subject, allowed, paused, readonly, copy, replicas, partition_count } = stream;
  const path = streamPath(name);
  /** @param {string} verb @param {string} text @param {(values: Values) => Promise<unknown>} change @param {() => unknown} [input] */
  const offer = (verb, text, change, input) => {
    const action = (/** @type {Values} */ values) => change(values).then(changed);
    return button(verb, () => ask(`${verb}: ${name}`, verb, action, input?.(), note(text)));
  };
  /** @param {string} verb @param {string} text @param {string} key @param {number} min @param {number} value */
  const offerNumber = (verb, text, key, min, value) => {
    const input = () => [
      field(`Number of ${key}`, key, { type: "number", min, value, required: true }),
      key === "partitions" && jobsAtStake(name, "Later jobs of a key can overtake them.", (jobs) => jobs.ordered),
    ];
    return offer(verb, text, (values) => send("PATCH", path, { [key]: Number(values[key]) }), input);
  };
  const setReadonly = () => send("PATCH", path, { readonly: !readonly });
  const empty = () => {
    const stays = note("The stream, its settings and its groups stay. New messages get the next offsets.");
    askForName("Empty", "stream", name, () => post(`${path}/empty`).then(emptied), lostMessages(stream), stays);
  };
  const remove = () => {
    const action = () => send("DELETE", path).then(() => (location.hash = address("streams")));
    askForName(
      "Delete",
      "stream",
      name,
      action,
      lostMessages(stream),
      note("Its settings and the positions in it go too."),
    );
  };
  const order =
    "Partitions cannot be removed. A key may go to another partition than before, so its messages lose their order.";
  const copies = "With fewer replicas, fewer servers may fail before messages are lost.";
  return row(
    allowed.includes("AlterStream") &&
      !copy &&
      offerNumber("Add partitions", order, "partitions", partition_count + 1, partition_count + 1),
    allowed.includes("MoveReplicas") && offerNumber("Change replicas", copies, "replicas", 1, replicas),
    allowed.includes("PauseStream") &&
      !paused &&
      offer("Pause", "Its partitions close, and their subscriptions end.", () => post("pause", { name })),
    allowed.includes("SetStreamReadonly") &&
      !copy &&
      (readonly
        ? offer("Make writable", "The stream takes publishes again.", setReadonly)
        : offer("Make read-only", "The stream refuses publishes.", setReadonly)),
    allowed.includes("TrimPartition") && button("Empty", empty, { class: "bad" }),
    allowed.includes("DeleteStream") && button("Delete", remove, { class: "bad" }),
    copy && toned("It is a mirror, a mount or a restore, and takes no publishes.", "warn"),
    allowed.includes("Publish") && !copy && element("span", {}, link("Publish a message", "publish", { stream: name })),
    toned(`Subject: ${subject}`, "quiet"),
  );
}
