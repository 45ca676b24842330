// The links to other clusters.

import { get } from "./api.js";
import { heading, note, table } from "./dom.js";
import { count, duration, shortTime, size } from "./text.js";

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Link", (it) => it.link || "–", "code"],
  ["Stream", (it) => it.stream || "–", "code"],
  ["Kind", (it) => it.kind],
  ["State", (it) => it.state],
  ["Messages behind", behind, "number"],
  ["Missed", (it) => count(it.missed_offsets), "number"],
  ["Time behind", (it) => duration(it.lag_seconds), "number"],
  ["Each second", (it) => size(it.bytes_per_second), "number"],
  ["Remarks", (it) => it.remarks.join("; "), "prose"],
];

/** @param {{lag_messages: number, lag_partial: boolean, lag_as_of_ms: number | null}} row */
function behind(row) {
  if (!row.lag_partial) return count(row.lag_messages);
  if (row.lag_messages === 0) return "unknown";
  const asOf = row.lag_as_of_ms === null ? "" : `, as of ${shortTime(new Date(row.lag_as_of_ms).toISOString())}`;
  return `at least ${count(row.lag_messages)}${asOf}`;
}

/** Shows nothing while there is no link. @param {import("./app.js").Visit} visit */
export function links(visit) {
  return visit.refreshing(async () => {
    const { rows, more } = await get("links");
    if (rows.length === 0) return [];
    const rest = more > 0 && note(`\`liftbridge-admin links status\` shows ${count(more)} more.`);
    return [heading("Links to other clusters"), table("Links to other clusters", COLUMNS, rows), rest];
  });
}
