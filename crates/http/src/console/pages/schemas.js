// The registry of schemas: its subjects, and one schema.

import { get } from "./api.js";
import { element, heading, link, note, row, table } from "./dom.js";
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
    if (subjects.length === 0) return note("There are no subjects. Add one with `liftbridge-admin schemas put`.");
    const next = has_more && row(link("Next", "schemas", { after: subjects.at(-1).subject }));
    return [table("Subjects", SUBJECTS, subjects), next];
  });
  return [element("h1", {}, "Schemas"), list];
}

/** @param {import("./app.js").Visit} visit */
export async function schema({ parameters }) {
  const { id, type, text, level, references, versions } = await get("schema", parameters);
  return [
    element("h1", {}, parameters.subject ?? `Schema ${id}`),
    note(`Id ${id}, ${type}${level ? `, compatibility ${level}` : ""}`),
    element("pre", { tabindex: 0, role: "region", "aria-label": "Schema" }, isJson(text, false) ? indented(text) : text),
    versions.length > 0 && table("Versions", [VERSION], versions),
    references.length > 0 && [
      heading("References"),
      table("References", [["Name", (it) => it.name, "code"], VERSION], references),
    ],
  ];
}
