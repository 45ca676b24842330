// The links to other clusters.

import { get } from "./api.js";
import { heading, note, table } from "./dom.js";
import { count, duration, size } from "./text.js";

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Link", (it) => it.link || "–", "code"],
  ["Stream", (it) => it.stream || "–", "code"],
  ["Kind", (it) => it.kind],
  ["State", (it) => it.state],
  ["Messages behind", (it) => count(it.lag_messages), "number"],
  ["Time behind", (it) => duration(it.lag_seconds), "number"],
  ["Each second", (it) => size(it.bytes_per_second), "number"],
  ["Remarks", (it) => it.remarks.join("; "), "prose"],
];

/** Shows nothing while there is no link. @param {import("./app.js").Visit} visit */
export function links(visit) {
  return visit.refreshing(async () => {
    const { rows, more } = await get("links");
    if (rows.length === 0) return [];
    const rest = more > 0 && note(`\`liftbridge-admin links status\` shows ${count(more)} more.`);
    return [heading("Links to other clusters"), table("Links to other clusters", COLUMNS, rows), rest];
  });
}
