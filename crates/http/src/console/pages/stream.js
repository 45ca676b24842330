// One stream: its figures, and tabs for its messages, charts, partitions, groups and settings.

import { get, streamPath } from "./api.js";
import { button, dialog, element, foldedOnPhone, link, note, paged, table, tabs } from "./dom.js";
import { card, cards } from "./figures.js";
import { LAG, groupLink } from "./groups.js";
import { charts } from "./history.js";
import { messages } from "./messages.js";
import { changeSetting, changes } from "./stream_changes.js";
import { shownState } from "./streams.js";
import { count, rate, size } from "./text.js";
import { transactions } from "./transactions.js";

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
  const { chosen, bar } = tabs(visit, ["Messages", "Charts", "Partitions", "Groups", "Settings"], { stream: name });
  const part = (draw) => visit.refreshing(async () => draw(await described()));
  const parts = {
    messages: () => [
      first.allowed.includes("Subscribe")
        ? messages(visit, first)
        : note("You may not read the messages of this stream."),
      transactions(visit, name),
    ],
    charts: () => visit.refreshing(() => charts(visit, "stream", name)),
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

function figures({ messages: all, bytes, rates, groups }) {
  const lag = groups.length ? Math.max(...groups.map((it) => Number(it.lag))) : null;
  return cards(
    card("Messages, at most", count(all)),
    card("Size on disk", size(bytes)),
    card("Rate", rates.length ? `${rate(rates[0])}/s` : "unknown"),
    card("Worst lag", groups.some((it) => it.lag == null) ? "unknown" : count(lag)),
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
