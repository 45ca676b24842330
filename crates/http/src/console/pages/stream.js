// One stream: its figures, and tabs for its messages, partitions, groups and settings.

import { get, streamPath } from "./api.js";
import { button, dialog, element, foldedOnPhone, link, note, paged, table, tabs } from "./dom.js";
import { CHART_SECONDS, card, chart, samplesOf } from "./figures.js";
import { LAG, groupLink } from "./groups.js";
import { messages } from "./messages.js";
import { changeSetting, changes } from "./stream_changes.js";
import { shownState } from "./streams.js";
import { count, rate, size } from "./text.js";
import { transactions } from "./transactions.js";

/** The servers keep no history of lags. So the page collects them while it shows one stream. */
let lags = { stream: "", samples: [] };

/** @param {import("./app.js").Visit} visit */
export async function stream(visit) {
  const name = visit.parameters.stream;
  const describe = () => get(streamPath(name), { skip: visit.parameters.skip });
  const first = await describe();
  // All parts of the page are drawn from the same answer.
  let [latest, latestAt] = [Promise.resolve(first), performance.now()];
  const described = () => {
    if (performance.now() - latestAt > 1000) [latest, latestAt] = [describe(), performance.now()];
    return latest;
  };
  const changed = () => {
    latestAt = -Infinity;
    return visit.refresh();
  };
  const { chosen, bar } = tabs(visit, ["Messages", "Partitions", "Groups", "Settings"], { stream: name });
  const part = (draw) => visit.refreshing(async () => draw(await described()));
  const parts = {
    messages: () => [
      first.allowed.includes("Subscribe")
        ? messages(visit, first)
        : note("You may not read the messages of this stream."),
      transactions(visit, name),
    ],
    partitions: () =>
      part((it) =>
        paged(visit, "Partitions", partitionColumns(it), { count: it.partition_count, rows: it.partitions }, ""),
      ),
    groups: () =>
      part(({ groups }) =>
        groups.length ? table("Groups", groupColumns(), groups) : note("No group reads this stream."),
      ),
    settings: () => part((it) => table("Settings", settingColumns(it, changed), it.settings)),
  };
  const head = part((it) => [figures(it), it.missing.map((line) => note(line, "warn"))]);
  // The head shows a failed refresh already.
  const [, actions] = part((it) => changes(it, changed, () => visit.reload()));
  return [element("h1", {}, name), head, foldedOnPhone("Actions", actions), bar, parts[chosen]()];
}

function figures({ name, messages: all, bytes, rates, rate_seconds, groups }) {
  const [now, lag] = [performance.now() / 1000, Math.max(0, ...groups.map((it) => Number(it.lag)))];
  const earlier = lags.stream === name ? lags.samples.filter((it) => now - it.at < CHART_SECONDS) : [];
  lags = { stream: name, samples: [{ at: now, lag }, ...earlier] };
  const samples = lags.samples.map((it) => ({ age: now - it.at, value: it.lag }));
  return element(
    "div",
    { class: "cards small" },
    card("Messages, at most", count(all)),
    card("Size on disk", size(bytes)),
    card("Rate, last 15 minutes", `${rate(rates[0] ?? 0)}/s`, chart(samplesOf(rates, rate_seconds))),
    card(
      "Worst lag, while you watch",
      groups.some((it) => it.lag == null) ? "unknown" : count(groups.length ? lag : null),
      chart(samples, Math.max(60, samples.at(-1).age)),
    ),
  );
}

/** @returns {import("./dom.js").Column[]} */
function partitionColumns({ name, allowed }) {
  const explain = async (partition) => {
    const { lines } = await get("explain", { stream: name, partition }).catch((error) => ({ lines: [error.message] }));
    dialog(
      `Partition ${partition}`,
      lines.map((line) => element("p", {}, line)),
    );
  };
  const explainer = (id) => button(id, () => explain(id), { class: "link", "aria-label": `Explain partition ${id}` });
  const toMessages = ({ partition, messages: all }) =>
    all ? link(count(all), "stream", { stream: name, partition }) : count(all);
  return [
    ["Partition", ({ partition }) => (allowed.includes("ExplainPartition") ? explainer(partition) : partition)],
    ["Messages, at most", toMessages, "number"],
    ["First offset", (it) => it.start ?? "–", "number"],
    ["End", (it) => it.end ?? "–", "number"],
    ["Size", (it) => size(it.bytes), "number"],
    ["Leader", (it) => it.leader ?? "–"],
    ["Replicas", (it) => it.replicas.join(", ")],
    ["In sync", (it) => it.in_sync.join(", ")],
    ["State", (it) => shownState(it.state)],
  ];
}

/** @returns {import("./dom.js").Column[]} */
const groupColumns = () => [["Group", groupLink], ["Protocol", (it) => it.protocol], ...LAG];

/** @returns {import("./dom.js").Column[]} */
function settingColumns({ name, allowed }, changed) {
  const changer = (it) =>
    button("Change", () => changeSetting(name, it, changed), { "aria-label": `Change ${it.name}` });
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ["Setting", (it) => it.name, "code"],
    ["Value", (it) => it.readable, "code"],
    ["Set by", (it) => (it.own ? "this stream" : "the server")],
  ];
  return allowed.includes("AlterStream") ? [...columns, ["Action", changer]] : columns;
}
