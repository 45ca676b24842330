// Iceberg tables: their list, and one table with its changes.

import { get, post, send } from "./api.js";
import {
  address,
  ask,
  askForName,
  button,
  choice,
  element,
  field,
  finder,
  heading,
  link,
  note,
  paged,
  row,
  table,
  toned,
} from "./dom.js";
import { duration, figure, size } from "./text.js";

/** @typedef {import("./dom.js").Column} Column */
/** @typedef {Record<string, string>} Values */

/** @param {string} name */
const tablePath = (name) => `v1/tables/${encodeURIComponent(name)}`;

/** @param {string} title @param {string} name @returns {Column} */
const number = (title, name, text = figure) => [title, (it) => (it[name] == null ? "unknown" : text(it[name])), "number"];

/** @type {Column[]} */
const SUMMARY = [
  ["Stream", ({ stream, stream_deleted }) => (stream_deleted ? `${stream} (deleted)` : link(stream, "stream", { stream }))],
  number("Rows", "rows"),
  number("Files", "files"),
  number("Size", "bytes", size),
  number("Lag in messages", "lag"),
  number("Last change", "updated_seconds_ago", duration),
];

/** @type {Column[]} */
const TABLES = [
  ["Table", ({ name }) => link(name, "table", { table: name })],
  ...SUMMARY,
  ["Trouble", (it) => toned(it.trouble ?? "", "warn wraps")],
];

const LOSSES = [
  number("Rows with an error", "undecoded_rows"),
  number("Rows with values in _rest", "rows_with_rest"),
  number("Missed offsets", "missed_offsets"),
  number("Reused offsets", "reused_offsets"),
];
const PARTITIONS = [
  number("Partition", "partition", String),
  number("Next offset", "next_offset", String),
  number("Lag in messages", "lag"),
];

/** @param {string} left @param {string} right @returns {Column[]} */
const pairs = (left, right) => [
  [left, ([name]) => name, "code"],
  [right, ([, value]) => value, "code"],
];

/** The label and the hint of each setting. */
const FIELDS = {
  every: ["Time between rounds", "1m"],
  keep: ["Drop days older than", "forever"],
  snapshots: ["Keep snapshots for", "1h"],
  column: ["Fix the type of a column", "such as id:long"],
};

/** @param {Values} values */
function fields(values) {
  const inputs = Object.entries(FIELDS).map(([name, [label, placeholder]]) =>
    field(label, name, { placeholder, value: values[name], required: name in values }),
  );
  /** @type {[string, string][]} */
  const encrypted = [
    ["false", "Make no table of it"],
    ["true", "Allow files without encryption"],
  ];
  const unencrypted = choice("If the stream is encrypted", "unencrypted", encrypted, String(values.unencrypted));
  return element("div", { class: "fields" }, inputs, unencrypted);
}

/** Only what was changed, so that another user's change stays. @param {Values} values @param {Values} before */
function settingsOf(values, before) {
  const changed = Object.entries(values).filter(([name, value]) => value !== String(before[name] ?? ""));
  const { column, unencrypted, ...settings } = Object.fromEntries(changed);
  const [, name = column, type = ""] = column?.match(/^(.*):(.*)$/) ?? [];
  return { ...settings, columns: column && { [name]: type }, unencrypted: unencrypted && unencrypted === "true" };
}

function create() {
  const action = async (/** @type {Values} */ { stream, name, from, ...values }) => {
    const body = { stream, name: name || null, from: from || null, settings: settingsOf(values, {}) };
    location.hash = address("table", { table: (await post("v1/tables", body)).name });
  };
  const own = [
    field("Stream", "stream", { required: true }),
    field("Name", "name", { placeholder: "that of the stream" }),
    field("Start: earliest, end or a time", "from", { placeholder: "earliest" }),
  ];
  ask("Create a table", "Create", action, element("div", { class: "fields" }, own), fields({}));
}

/** @param {import("./app.js").Visit} visit @param {{name: string, settings: Values, rows: number | null}} table */
function changes(visit, { name, settings, rows }) {
  const path = tablePath(name);
  const patch = (/** @type {object} */ body) => send("PATCH", path, body).then(() => visit.refresh());
  const change = () => {
    const action = (/** @type {Values} */ values) => patch({ settings: settingsOf(values, settings) });
    ask(`Change: ${name}`, "Change", action, fields(settings), note("A dropped day does not come back.", "warn"));
  };
  const own = () => {
    const effect = note("The table then reads its stream with your rights and your quota.");
    ask(`Take ownership: ${name}`, "Take ownership", () => patch({ take_ownership: true }), effect);
  };
  const skip = () => {
    const action = async (/** @type {Values} */ { to, partition }) => {
      await post(`${path}/seek`, { to, partition: partition ? Number(partition) : null });
      await visit.refresh();
    };
    const to = field("To an offset, a time or end", "to", { required: true });
    const partition = field("Partition", "partition", { type: "number", min: 0, placeholder: "all" });
    ask(`Skip messages: ${name}`, "Skip", action, to, partition, note("They will never be rows.", "warn"));
  };
  const remove = () => {
    const removeWith = (/** @type {boolean} */ keep_files) =>
      send("DELETE", path, undefined, { keep_files }).then(() => (location.hash = address("tables")));
    const keep = field("Leave its files in the store", "keep", { type: "checkbox" });
    const loss = note(`Rows: ${figure(rows)}. The stream may no longer have their messages.`, "warn");
    askForName("Delete", "table", name, () => removeWith(keep.lastChild.checked), loss, keep);
  };
  return row(
    button("Change", change),
    visit.session.name && button("Take ownership", own),
    button("Skip messages", skip),
    button("Delete", remove, { class: "bad" }),
  );
}

/** @param {import("./app.js").Visit} visit */
export function tables(visit) {
  const draw = async () => {
    const found = await get("v1/tables", { find: visit.parameters.find, skip: visit.parameters.skip });
    return paged(visit, "Tables", TABLES, { ...found, rows: found.tables }, "No tables.");
  };
  return [element("h1", {}, "Tables"), finder(visit, "Find a table", button("Create a table", create)), visit.refreshing(draw)];
}

/** @param {import("./app.js").Visit} visit */
export function icebergTable(visit) {
  const draw = async () => {
    const it = await get(tablePath(visit.parameters.table));
    const { every, keep, snapshots } = it.settings;
    const facts = { every, keep, snapshots, owner: it.owner, writer: it.writer, metadata: it.metadata_location };
    const columns = it.columns.map((/** @type {Values} */ { name, type }) => [name, type]);
    return [
      table("Summary", [...SUMMARY, ...LOSSES], [it]),
      it.trouble && note(it.trouble, "warn"),
      it.may_change && changes(visit, it),
      heading("Reading it"),
      note(
        it.catalog
          ? `It is streams.${it.name} in the REST catalog ${it.catalog}.`
          : "The catalog is off on this server: set http.api to on.",
      ),
      note(`"liftbridge-admin tables describe ${it.name}" prints the lines for DuckDB, PyIceberg and Spark.`),
      heading("Columns"),
      it.columns_trouble ? note(it.columns_trouble, "warn") : table("Columns", pairs("Column", "Type"), columns),
      heading("Partitions"),
      table("Partitions", PARTITIONS, it.partitions),
      heading("Settings"),
      table("Settings", pairs("Setting", "Value"), Object.entries(facts).map(([name, value]) => [name, value ?? "–"])),
    ];
  };
  return [element("h1", {}, visit.parameters.table), visit.refreshing(draw)];
}
