// The open transactions of the cluster, or of one stream.

import { get } from "./api.js";
import { heading, note, table } from "./dom.js";
import { count, duration } from "./text.js";

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Name", (it) => it.name, "code"],
  ["Owner", (it) => it.owner ?? "–"],
  ["State", (it) => it.state],
  ["Age", (it) => duration(it.seconds), "number"],
  ["Time-out", (it) => duration(it.timeout_seconds), "number"],
  ["Partitions", (it) => it.partitions.join(", ") + (it.more ? ` and ${count(it.more)} more` : "")],
];

/** Shows nothing while none is open. @param {import("./app.js").Visit} visit */
export function transactions(visit, stream = "") {
  return visit.refreshing(async () => {
    const { rows } = await get("transactions", { stream });
    if (rows.length === 0) return [];
    return [
      heading("Open transactions"),
      note("The oldest comes first. Readers of committed messages wait for each one in its partitions."),
      table("Open transactions", COLUMNS, rows),
    ];
  });
}
