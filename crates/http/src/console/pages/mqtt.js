// The sessions of MQTT's clients.

import { get } from "./api.js";
import { finder, paged } from "./dom.js";
import { count, duration } from "./text.js";

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Client", (it) => it.client_id, "code"],
  ["User", (it) => it.user ?? "–"],
  ["Server", (it) => it.server ?? `away, expires in ${duration(it.expires_in_seconds)}`],
  ["Filters", (it) => it.filters.join(", ") + (it.more ? ` and ${count(it.more)} more` : ""), "code"],
  ["Lag", (it) => (it.lag === null ? "unknown" : count(it.lag)), "number"],
  ["Missed", (it) => count(it.missed), "number"],
  ["Trouble", (it) => it.trouble ?? "", "prose"],
];

/** @param {import("./app.js").Visit} visit */
export function mqtt(visit) {
  const draw = async () => paged(visit, "MQTT sessions", COLUMNS, await get("mqtt", visit.parameters), "No sessions.");
  return [finder(visit, "Client or user"), visit.refreshing(draw)];
}
