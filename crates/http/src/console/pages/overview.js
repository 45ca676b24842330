// The first page: health, what needs attention, traffic, and the partitions in the worst trouble.

import { get } from "./api.js";
import { BYTES, MESSAGES, chart } from "./chart.js";
import { element, heading, link, note, table, toned } from "./dom.js";
import { card, cards } from "./figures.js";
import { count } from "./text.js";

const TONES = { healthy: "good", degraded: "warn", unavailable: "bad" };
/** The rates of 15 minutes. */
const RATE_COUNT = 90;
/** More lines are folded away. */
const ITEMS_SHOWN = 12;

/** The page and its parameters for each kind of line. The others lead to the cluster. */
const PLACES = {
  group: (group) => ["group", { group, protocol: "liftbridge" }],
  "kafka-group": (group) => ["group", { group, protocol: "kafka" }],
  queue: (queue) => ["queue", { queue }],
  "dead-letters": (queue) => ["queue", { queue }],
  mqtt: () => ["cluster", { tab: "mqtt" }],
  table: (table) => ["table", { table }],
};

/** @param {import("./app.js").Visit} visit */
export function overview(visit) {
  const { name, may } = visit.session;
  // A client without a login asks for all, and the refusal tells it to log in.
  const seesCluster = !name || may.includes("ClusterStatus");
  const loadAll = async () => draw(visit, ...(await Promise.all([get("overview"), get("v1/attention")])));
  const loadOwn = async () => [heading("Needs attention"), attentionList(visit, await get("v1/attention"))];
  return [element("h1", {}, "Overview"), visit.refreshing(seesCluster ? loadAll : loadOwn)];
}

/** @param {import("./app.js").Visit} visit */
function attentionList(visit, { items, count: all, partial }) {
  const shown = visit.parameters.all ? items : items.slice(0, ITEMS_SHOWN);
  const lines = shown.map(({ kind, name, text }) => {
    const [page, parameters] = PLACES[kind]?.(name) ?? ["cluster"];
    return element("li", {}, link(text.replaceAll("`", '"'), page, parameters));
  });
  const more = `${count(all - shown.length)} more`;
  return [
    lines.length > 0 && element("ul", { class: "card attention", "aria-label": "Needs attention" }, lines),
    shown.length < all && note(shown.length < items.length ? link(`Show ${more}`, "overview", { all: 1 }) : `${more}.`),
    partial && note("A server or a partition has not answered, so this list may lack something.", "warn"),
    !partial && all === 0 && note("Nothing needs attention."),
  ];
}

function draw(visit, it, attention) {
  // The server sends the newest rate first, and has none from before its start.
  const line = (name, rates) => ({ name, values: Array.from({ length: RATE_COUNT }, (_, at) => rates[at] ?? null).reverse() });
  const traffic = (title, ratesIn, ratesOut, unit) =>
    chart(title, [line("In", ratesIn), line("Out", ratesOut)], { endsAt: Date.now(), stepSeconds: it.interval }, unit);
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ["Stream", ({ stream, partition }) => link(stream, "stream", { stream, partition })],
    ["Partition", ({ partition }) => partition, "number"],
    ["Trouble", ({ trouble }) => trouble],
  ];
  return [
    cards(
      card("Health", toned(it.health, TONES[it.health])),
      card(
        "Servers",
        it.answering < it.servers ? toned(`${it.answering} of ${it.servers}`, "warn") : count(it.servers),
      ),
      card("Streams, with internal ones", count(it.streams)),
      card("Partitions", count(it.partitions)),
    ),
    heading("Needs attention"),
    attentionList(visit, attention),
    heading("Traffic of the last 15 minutes"),
    element(
      "div",
      { class: "cards charts" },
      traffic("Messages per second", it.messages_in, it.messages_out, MESSAGES),
      traffic("Bytes per second", it.bytes_in, it.bytes_out, BYTES),
    ),
    heading("Worst partitions"),
    it.worst.length ? table("Worst partitions", columns, it.worst) : note("No partition is in trouble."),
  ];
}
