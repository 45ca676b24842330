// The servers of the cluster, their maintenance and their settings, and the log of this server.

import { get, post } from "./api.js";
import { backups } from "./backups.js";
import { moves } from "./balancing.js";
import { ask, button, choice, element, fill, finder, form, heading, note, submit, table, tabs, toned } from "./dom.js";
import { links } from "./links.js";
import { mqtt } from "./mqtt.js";
import { count, size } from "./text.js";
import { transactions } from "./transactions.js";

/** @param {import("./app.js").Visit} visit */
export async function cluster(visit) {
  const { may, server } = visit.session;
  const rights = {
    Moves: "ClusterStatus",
    Settings: "Diagnose",
    Backups: "ManageArchive",
    MQTT: "Diagnose",
    Log: "Diagnose",
  };
  const titles = ["Servers", ...Object.keys(rights).filter((title) => may.includes(rights[title]))];
  const { chosen, bar } = tabs(visit, titles);
  const parts = { servers, moves, settings, backups, mqtt, log: () => log(server) };
  return [element("h1", {}, "Cluster"), bar, await parts[chosen](visit)];
}

/** @param {import("./app.js").Visit} visit */
function servers(visit) {
  const { may } = visit.session;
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
    ["Release", (it) => (it.revision ? `${it.release} (${it.revision})` : (it.release ?? "–"))],
    ["Kafka id", (it) => it.kafka_id ?? "–", "number"],
    ["Keeps", (it) => count(it.keeps), "number"],
    ["Leads", (it) => count(it.leads), "number"],
    ["Free disk", (it) => (it.disk_size ? `${size(it.disk_free)} of ${size(it.disk_size)}` : "–"), "number"],
  ];
  if (may.includes("MaintainCluster")) columns.push(["Maintenance", (it) => maintenance(visit, it)]);
  const draw = async () => {
    const { level, servers } = await get("cluster");
    return [table("Servers", columns, servers), note(`The cluster is at feature level ${level}.`)];
  };
  return [visit.refreshing(draw), links(visit), transactions(visit)];
}

/** A column for each server, so that differences show. @param {import("./app.js").Visit} visit */
function settings(visit) {
  const draw = async () => {
    const { servers: all, missing } = await get("settings");
    const { find = "", only } = visit.parameters;
    const of = (name) => all.map((it) => it.settings[name] ?? { value: "", source: "default" });
    const wishes = {
      set: (name) => of(name).some((it) => it.source !== "default"),
      different: (name) => new Set(of(name).map((it) => it.value)).size > 1,
    };
    const names = [...new Set(all.flatMap((it) => Object.keys(it.settings)))].filter(wishes[only] ?? Boolean);
    const cell = ({ value, source }) => [
      value || toned("unset", "absent"),
      source !== "default" && toned(` (${source})`, "quiet"),
    ];
    const columns = all.map(({ id }, index) => [`Server ${id}`, (name) => cell(of(name)[index]), "code"]);
    const rows = names.filter((name) => name.includes(find.toLowerCase()));
    return [
      missing.map((line) => note(line, "warn")),
      rows.length
        ? table("Settings", [["Setting", (name) => name, "code"], ...columns], rows)
        : note("No such setting."),
    ];
  };
  const wishes = Object.entries({ "": "all", set: "those that are set", different: "those that differ" });
  return [
    finder(visit, "Find a setting", choice("Show", "only", wishes, visit.parameters.only)),
    visit.refreshing(draw),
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
