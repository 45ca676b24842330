// The servers of the cluster, their maintenance, and the log of this server.

import { get, post } from "./api.js";
import { ask, button, element, fill, form, heading, note, submit, table, toned } from "./dom.js";
import { links } from "./links.js";
import { count, size } from "./text.js";
import { transactions } from "./transactions.js";

/** @param {import("./app.js").Visit} visit */
export function cluster(visit) {
  const { may, server } = visit.session;
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ["Server", (it) => it.id],
    [
      "State",
      (it) => [
        toned(it.state, it.state === "live" ? "good" : "warn"),
        it.maintenance && toned(", in maintenance", "warn"),
      ],
    ],
    ["Role", (it) => (it.controller ? "controller" : it.votes ? "votes" : "does not vote")],
    ["Address", (it) => it.address ?? "–", "code"],
    ["Release", (it) => it.release ?? "–"],
    ["Keeps", (it) => count(it.keeps), "number"],
    ["Leads", (it) => count(it.leads), "number"],
    ["Free disk", (it) => (it.disk_size ? `${size(it.disk_free)} of ${size(it.disk_size)}` : "–"), "number"],
  ];
  if (may.includes("MaintainCluster")) columns.push(["Maintenance", (it) => maintenance(visit, it)]);
  const draw = async () => {
    const { level, servers } = await get("cluster");
    return [table("Servers", columns, servers), note(`The cluster is at feature level ${level}.`)];
  };
  return [
    element("h1", {}, "Cluster"),
    visit.refreshing(draw),
    links(visit),
    transactions(visit),
    may.includes("Diagnose") && log(server),
  ];
}

function maintenance(visit, { id, maintenance: isOn }) {
  const [verb, effect] = isOn
    ? ["Turn off", "The server may lead partitions again."]
    : ["Turn on", "The server hands its leaderships over. Its replicas stay, and keep up."];
  const action = () => post("maintenance", { name: id, on: !isOn }).then(() => visit.refresh());
  const open = () => ask(`Maintenance of server ${id}`, verb, action, note(effect));
  return button(verb, open, { "aria-label": `${verb} maintenance of ${id}` });
}

function log(server) {
  const lines = element("pre", { tabindex: 0, role: "region", "aria-label": "Log" });
  const load = async () => fill(lines, (await get("log")).lines.join("\n"));
  load().catch((error) => fill(lines, error.message));
  return [heading(`Log of server ${server}, newest first`), lines, form("row", load, submit("Load again"))];
}
