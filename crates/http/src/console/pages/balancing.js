// The moves of replicas with their progress, their limits, and the switch of automatic balancing.

import { get, post, send } from "./api.js";
import { ask, button, choice, dialog, element, field, fill, form, heading } from "./dom.js";
import { link, note, paged, row, submit, table } from "./dom.js";
import { count, duration, size } from "./text.js";

/** @typedef {import("./app.js").Visit} Visit */
/** @typedef {{automatic: boolean, bytes_per_second: number, moves_per_server: number}} Settings */
/** @typedef {{stream: string, partition: number, from: string[], to: string[], bytes: number | null,
 *   bytes_copied: number | null}} Move */

const MIB = 1024 * 1024;
const PREVIEW_ROWS_MAX = 100;

/** @param {number | null} value */
const bytes = (value, unit = "") => (value == null ? "unknown" : size(value) + unit);

/** @type {import("./dom.js").Column[]} */
const PLANNED = [
  ["Stream", (it) => link(it.stream, "stream", { stream: it.stream })],
  ["Partition", (it) => it.partition, "number"],
  ["From", (it) => it.from.join(", ")],
  ["To", (it) => it.to.join(", ")],
  ["Reason", (it) => it.reason],
  ["Size", (it) => bytes(it.bytes), "number"],
];

/** @type {import("./dom.js").Column[]} */
const TOTALS = [
  ["Running", (it) => count(it.running), "number"],
  ["Queued", (it) => count(it.queued), "number"],
  ["Left to copy", (it) => bytes(it.bytes_left), "number"],
  ["Rate", (it) => bytes(it.bytes_per_second, "/s"), "number"],
  ["Time left", (it) => duration(it.seconds_left), "number"],
];

/** @type {import("./dom.js").Column[]} */
const SETTINGS = [
  ["Automatic balancing", (it) => (it.automatic ? "on" : "off")],
  ["Limit for each server", (it) => (it.bytes_per_second ? bytes(it.bytes_per_second, "/s") : "none")],
  ["Moves at once on each server", (it) => count(it.moves_per_server)],
];

/** @param {Visit} visit */
export function moves(visit) {
  const mayChange = visit.session.may.includes("MoveReplicas");
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ...PLANNED,
    ["Copied", copied, "number"],
    ["Time left", (it) => duration(it.seconds_left), "number"],
    ["State", (it) => `${it.stage}, waits for ${it.waits_for}`, "prose"],
  ];
  if (mayChange) columns.push(["Cancel", (it) => cancelOne(visit, it)]);
  const draw = async () => {
    const [settings, list] = await Promise.all([get("v1/balancing"), get("v1/moves", { skip: visit.parameters.skip })]);
    const isMoving = list.running + list.queued > 0;
    return [
      table("Balancing", SETTINGS, [settings]),
      settings.waits_for && note(`Balancing waits: ${settings.waits_for}.`),
      mayChange &&
        row(
          button("Plan moves", () => plan(visit)),
          button("Change limits", () => changeLimits(visit, settings)),
          toggle(visit, settings),
          isMoving && button("Cancel all moves", () => cancel(visit, "Cancel all moves", { all: true })),
        ),
      isMoving && [heading("All moves"), table("All moves", TOTALS, [list])],
      heading("Moves"),
      paged(visit, "Moves", columns, list, isMoving ? "No move to show." : "No replica is being moved."),
    ];
  };
  return visit.refreshing(draw);
}

/** @param {Move} move */
function copied({ bytes: max, bytes_copied: value }) {
  const bar = value != null && Boolean(max) && element("progress", { value, max, "aria-label": "Copied" });
  return [bytes(value), " ", bar];
}

/** @param {Visit} visit @param {object} change */
const patch = (visit, change) => send("PATCH", "v1/balancing", change).then(() => visit.refresh());

/** @param {Visit} visit @param {Settings} settings */
function toggle(visit, { automatic }) {
  const verb = automatic ? "Turn off" : "Turn on";
  const effect = automatic
    ? "The replicas of a dead server are no longer rebuilt. Automatic moves that are queued are cancelled."
    : "The cluster rebuilds the replicas of dead servers, and spreads replicas evenly.";
  const action = () => patch(visit, { automatic: !automatic });
  return button(`${verb} automatic balancing`, () => ask("Automatic balancing", verb, action, note(effect)));
}

/** @param {Visit} visit @param {Settings} settings */
function changeLimits(visit, { bytes_per_second, moves_per_server }) {
  const action = (/** @type {Record<string, string>} */ { rate, atOnce }) =>
    patch(visit, { bytes_per_second: Math.ceil(Number(rate) * MIB), moves_per_server: Number(atOnce) });
  const rate = { type: "number", min: 0, step: "any", placeholder: "no limit", value: bytes_per_second / MIB || "" };
  const atOnce = { type: "number", min: 1, max: 1000, required: true, value: moves_per_server };
  const fields = [field("MiB per second", "rate", rate), field("Moves at once", "atOnce", atOnce)];
  ask("Limits for each server", "Change", action, fields, note("The rate also applies to moves that are running."));
}

/** A move that changes the number of replicas cannot be cancelled. @param {Visit} visit @param {Move} move */
function cancelOne(visit, { stream, partition, from, to }) {
  if (from.length !== to.length) return "–";
  const title = `Cancel the move of ${stream}/${partition}`;
  return button("Cancel", () => cancel(visit, title, { stream, partition }), { "aria-label": title });
}

/** @param {Visit} visit @param {string} title @param {object} chosen */
function cancel(visit, title, chosen) {
  const action = () => post("v1/moves/cancel", chosen).then(() => visit.refresh());
  const effect = note("The old replicas stay. Automatic balancing may plan a move again.");
  const exceptions = note("A drained server stays drained, and a change of the number of replicas goes on.");
  ask(title, title, action, effect, exceptions);
}

/** The fields of each action. @type {Record<string, () => Element[]>} */
const FIELDS = {
  rebalance: () => [],
  drain: () => [field("Server", "server", { required: true })],
  undrain: () => FIELDS.drain(),
  assign: () => [
    field("Stream", "stream", { required: true }),
    field("Partition", "partition", { type: "number", min: 0, required: true }),
    field("Servers", "replicas", { placeholder: "the leader first", required: true }),
  ],
};

/** @type {[string, string][]} */
const ACTIONS = [
  ["rebalance", "rebalance the cluster"],
  ["drain", "drain a server"],
  ["undrain", "undrain a server"],
  ["assign", "assign a partition"],
];

/** @param {Visit} visit */
function plan(visit) {
  const outcome = element("div");
  let turn = 0;
  /** @param {Record<string, string>} values */
  const preview = async ({ partition, replicas, ...named }) => {
    const own = turn;
    const assigned = replicas && { partition: Number(partition), replicas: replicas.split(/[\s,]+/).filter(Boolean) };
    const wanted = { ...named, ...assigned };
    const start = async () => {
      await post("v1/moves", wanted);
      made.close();
      await visit.refresh();
    };
    const planned = await post("v1/moves", { ...wanted, preview: true });
    if (own !== turn) return;
    const rows = planned.rows.slice(0, PREVIEW_ROWS_MAX);
    fill(
      outcome,
      rows.length > 0 && table("Preview", PLANNED, rows),
      rows.length < planned.count && note(`Moves that are not shown: ${count(planned.count - rows.length)}.`),
      named.action === "undrain"
        ? note(`Moves that this cancels: ${count(planned.count)}.`)
        : note(`Moves: ${count(planned.count)}. To copy: ${bytes(planned.bytes)}.`),
      form("row", start, submit("Start")),
    );
  };
  const fields = row();
  const action = choice("Action", "action", ACTIONS);
  action.onchange = () => fill(fields, FIELDS[action.control.value]());
  const wish = form("column", preview, action, fields, submit("Preview"));
  // The button that starts must never stand below other words than those of its preview.
  wish.oninput = () => {
    turn += 1;
    fill(outcome);
  };
  const made = dialog("Plan moves", wish, outcome);
}
