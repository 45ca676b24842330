// The dead letters of a queue, and the dialogs that replay and discard them.

import { get, post, queuePath } from "./api.js";
import { ask, askForName, button, dialog, element, fill, link, note, row, table } from "./dom.js";
import { openMessage } from "./message.js";
import { count, firstLine, shortTime } from "./text.js";

const EFFECTS = {
  Replay: "The queue delivers the original again. Other readers see nothing.",
  Discard: "The job is given up. The letter leaves this list, and stays in its stream.",
};

/** @param {import("./app.js").Visit} visit @param {import("./queue_changes.js").Queue} queue @param {Element} outcome */
export async function letters(visit, { name, settings, may_change }, outcome) {
  const target = settings["dead-letter"];
  if (target === "drop") return note("The queue drops failed messages.");
  const { from } = visit.parameters;
  // A user may be allowed to see the queue, and not its messages.
  const found = await get("dead", { queue: name, from }).catch((error) => ({ refusal: error.message }));
  if (found.refusal) return note(found.refusal, "warn");
  if (!found.letters.length && !found.next && !from) return note("No dead letter waits.");

  /** @param {"Replay" | "Discard"} verb @param {{partition: number, offset: number}} [letter] Without it, all. */
  const offer = (verb, letter) => {
    const choice = letter ? { partition: letter.partition, offset: letter.offset } : { all: true };
    const title = `${verb} ${letter ? `letter ${letter.partition}/${letter.offset}` : "all"}`;
    const action = () => treat(name, verb, choice, outcome).then(() => visit.refresh());
    const confirm = () =>
      verb === "Discard" && !letter
        ? askForName(title, "queue", name, action, note(EFFECTS[verb], "warn"))
        : ask(`${title}: ${name}`, verb, action, note(EFFECTS[verb]));
    return button(letter ? verb : title, confirm, { "aria-label": title });
  };
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ["Time", (it) => shortTime(it.message.time), "code"],
    [
      "Original",
      ({ original: { stream, partition, offset } }) =>
        link(`${stream}/${partition}/${offset}`, "stream", { stream, partition, at: offset }),
    ],
    ["Tries", (it) => it.tries, "number"],
    ["Reason", (it) => it.reason],
    ["Error", ({ error }) => opener(causeIn(error), () => dialog("Error", element("pre", {}, error)))],
    ["Value", ({ message: it }) => opener(firstLine(it.decoded ?? it.value), () => openMessage(target, it, false))],
    ["Action", (it) => may_change && [offer("Replay", it), offer("Discard", it)]],
  ];
  return [
    table("Dead letters", columns, found.letters),
    row(
      may_change && [offer("Replay"), offer("Discard")],
      from && link("Oldest letters", "queue", { queue: name }),
      found.next && link("Newer letters", "queue", { queue: name, from: found.next }),
    ),
  ];
}

/** A traceback has its cause in the last line that is not indented. @param {string} error */
const causeIn = (error) => error.match(/^\S.*/gm)?.pop() ?? error.trim();

/** @param {string} text @param {() => unknown} open */
const opener = (text, open) => button(text || "–", open, { class: "link wraps" });

/** @param {string} queue @param {string} verb @param {object} choice @param {Element} outcome */
async function treat(queue, verb, choice, outcome) {
  const text = verb === "Replay" ? "Messages returned to the queue" : "Discarded letters";
  const sum = { done: 0, kept: 0, obstacle: "", next: null };
  do {
    const part = await post(`${queuePath(queue)}/${verb.toLowerCase()}`, { ...choice, from: sum.next });
    sum.done += part.replayed + part.discarded;
    sum.kept += part.kept_count;
    sum.obstacle ||= part.kept[0]?.obstacle;
    sum.next = part.next;
    const kept = ` Not replayed: ${count(sum.kept)} (${sum.obstacle}). See "liftbridge-admin queues replay --help".`;
    fill(outcome, `${text}: ${count(sum.done)}.`, sum.kept > 0 && kept);
  } while (sum.next);
}
