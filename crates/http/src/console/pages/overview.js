// The first page: health, traffic, and the partitions in the worst trouble.

import { get } from "./api.js";
import { element, heading, link, note, table, toned } from "./dom.js";
import { card, chart, samplesOf } from "./figures.js";
import { count, rate, size } from "./text.js";

const TONES = { healthy: "good", degraded: "warn", unavailable: "bad" };

/** @param {import("./app.js").Visit} visit */
export function overview(visit) {
  return [element("h1", {}, "Overview"), visit.refreshing(async () => draw(await get("overview")))];
}

const cards = (...all) => element("div", { class: "cards" }, all);

function draw(it) {
  const traffic = (title, rates, text) => {
    const peak = Math.max(0, ...rates);
    return card(
      title,
      `${text(rates[0] ?? 0)}/s`,
      chart(samplesOf(rates, it.interval)),
      toned(`peak ${text(peak)}/s`, "quiet"),
    );
  };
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
    it.reasons.map((reason) => note(reason, TONES[it.health])),
    it.warnings.map((warning) => note(warning, "warn")),
    heading("Traffic of the last 15 minutes"),
    cards(
      traffic("Messages in", it.messages_in, rate),
      traffic("Bytes in", it.bytes_in, size),
      traffic("Messages out", it.messages_out, rate),
      traffic("Bytes out", it.bytes_out, size),
    ),
    heading("Worst problems"),
    it.worst.length ? table("Worst problems", columns, it.worst) : note("No partition is in trouble."),
  ];
}
