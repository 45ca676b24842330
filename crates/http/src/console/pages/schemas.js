// The registry of schemas: its subjects, and one schema.

import { get, post } from "./api.js";
import { difference } from "./difference.js";
import { address, area, ask, button, choice, element, field, form, heading, link, note, row, submit, table } from "./dom.js";
import { indented, isJson } from "./text.js";

/** @param {string} text @param {{ subject: string, version: number }} at */
const toVersion = (text, { subject, version }) => link(text, "schema", { subject, version });
/** The newest ones, because a subject can have thousands. @param {string} subject @param {number[]} numbers */
const versionsOf = (subject, numbers) =>
  row(numbers.slice(-20).map((it) => toVersion(`${it}`, { subject, version: it })));

/** @type {import("./dom.js").Column[]} */
const SUBJECTS = [
  ["Subject", ({ subject, versions }) => (versions.length ? link(subject, "schema", { subject }) : subject)],
  ["Versions", (it) => versionsOf(it.subject, it.versions)],
  ["Deleted", (it) => versionsOf(it.subject, it.deleted)],
];

/** @type {import("./dom.js").Column} */
const VERSION = ["Version", (it) => toVersion(`${it.subject} version ${it.version}`, it)];

/** @param {import("./app.js").Visit} visit */
export function schemas(visit) {
  const list = visit.refreshing(async () => {
    const { subjects, has_more } = await get("subjects", visit.parameters);
    if (subjects.length === 0) return note("There are no subjects. Add one here, or with `liftbridge-admin schemas put`.");
    const next = has_more && row(link("Next", "schemas", { after: subjects.at(-1).subject }));
    return [table("Subjects", SUBJECTS, subjects), next];
  });
  return [element("h1", {}, "Schemas"), row(button("New schema", () => offer("New schema", ""))), list];
}

/** @param {import("./app.js").Visit} visit */
export async function schema({ parameters }) {
  const shown = await get("schema", parameters);
  const { id, type, text, level, references, versions } = shown;
  const { subject } = parameters;
  return [
    element("h1", {}, parameters.subject ?? `Schema ${id}`),
    note(`Id ${id}, ${type}${level ? `, compatibility ${level}` : ""}${subject ? `, version ${versions[0]?.version}` : ""}`),
    element("pre", { tabindex: 0, role: "region", "aria-label": "Schema" }, laidOut(text)),
    subject && [row(button("New version", () => offer("New version", subject, shown))), await comparison(parameters, shown)],
    shown.metadata && [heading("Metadata"), element("pre", { tabindex: 0 }, indented(shown.metadata))],
    shown.rules && [heading("Rules"), element("pre", { tabindex: 0 }, indented(shown.rules))],
    versions.length > 0 && table("Versions", [VERSION], versions),
    references.length > 0 && [
      heading("References"),
      table("References", [["Name", (it) => it.name, "code"], VERSION], references),
    ],
  ];
}

/** @param {string} text */
const laidOut = (text) => (isJson(text, false) ? indented(text) : text);

/** @param {{name: string, subject: string, version: number}[]} references */
const referenceLines = (references) => references.map((it) => `${it.name}=${it.subject}:${it.version}`).join("\n");

/** @param {string} line */
function reference(line) {
  const [, name, subject, version = -1] = line.trim().match(/^([^=]+)=(.+?)(?::(\d+))?$/) ?? [];
  if (!name) throw new Error(`A reference must be name=subject:version, but one line is: ${line}`);
  return { name, subject, version: Number(version) };
}

/** All that makes a version, as one text. @param {any} version */
function whole({ text, references, metadata, rules }) {
  const contract = [metadata && `metadata: ${indented(metadata)}`, rules && `rules: ${indented(rules)}`];
  return [laidOut(text).trimEnd(), referenceLines(references), ...contract].filter(Boolean).join("\n");
}

/** @param {Record<string, string>} parameters @param {any} shown */
async function comparison(parameters, shown) {
  const { subject, since } = parameters;
  const choose = async (/** @type {{since: string}} */ chosen) => {
    await get("schema", { subject, version: chosen.since });
    location.hash = address("schema", { ...parameters, ...chosen });
  };
  const number = { type: "number", min: 1, required: true, value: since ?? shown.previous };
  return [
    form("row", choose, field("Changes since version", "since", number), submit("Compare")),
    since && difference(whole(await get("schema", { subject, version: since })), whole(shown)),
  ];
}

/**
 * Opens the form that registers a schema.
 * @param {string} title @param {string} subject @param {{type?: string, text?: string, references?: any[]}} start
 */
function offer(title, subject, { type = "AVRO", text = "", references = [] } = {}) {
  const register = async (/** @type {Record<string, string>} */ values) => {
    const lines = values.references.split(/\r?\n/).filter((line) => line.trim());
    const body = { schemaType: values.type, schema: values.text, references: lines.map(reference) };
    const { version } = await post("schema", body, { subject: values.subject });
    location.hash = address("schema", { subject: values.subject, version });
  };
  ask(
    title,
    "Register",
    register,
    row(
      field("Subject", "subject", { value: subject, required: true, placeholder: "orders-value" }),
      choice("Type", "type", Object.entries({ AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" }), type),
    ),
    area("Schema", "text", 14, laidOut(text)),
    area("References, one name=subject:version in each line", "references", 2, referenceLines(references)),
  );
}
