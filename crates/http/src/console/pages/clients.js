// The connections of clients to all servers.

import { get, post } from "./api.js";
import { ask, button, element, finder, note, paged, toned } from "./dom.js";
import { duration, size } from "./text.js";

/** @type {import("./dom.js").Column[]} */
const COLUMNS = [
  ["Address", (it) => it.address ?? "local socket", "code"],
  ["Protocol", (it) => it.protocol],
  ["User", (it) => it.user ?? "–"],
  ["Client id", (it) => toned(it.client_id ?? "–", "wraps narrow")],
  ["Library", (it) => toned(it.library ?? "unknown", "wraps narrow")],
  ["Server", (it) => it.server],
  ["Age", (it) => duration(it.connected_seconds), "number"],
  ["In", (it) => `${size(it.bytes_in)}/s`, "number"],
  ["Out", (it) => `${size(it.bytes_out)}/s`, "number"],
  ["Last refusal", ({ refusal: it }) => it && toned(`${duration(it.seconds)} ago: ${it.text}`, "warn wraps")],
];

/** @param {import("./app.js").Visit} visit */
export function clients(visit) {
  const { may } = visit.session;
  /** @param {{id: string, address: string | null, protocol: string, user: string | null}} client */
  const closer = ({ id, address, protocol, user }) => {
    const title = `Close the connection of ${address ?? "the local socket"}`;
    const action = () => post("close-client", { name: id }).then(() => visit.refresh());
    const effect = `This ${protocol} client${user ? ` of ${user}` : ""} sees a broken network. Most clients connect again.`;
    return button("Close", () => ask(title, "Close the connection", action, note(effect)), { "aria-label": title });
  };
  const columns = [...COLUMNS];
  if (may.includes("MaintainCluster")) columns.push(["Action", closer]);
  const draw = async () => paged(visit, "Clients", columns, await get("clients", visit.parameters), "No clients.");
  return [
    element("h1", {}, "Clients"),
    !may.includes("Diagnose") && note("You see only your own connections."),
    finder(visit, "Find a user, address, protocol or library"),
    visit.refreshing(draw),
  ];
}
