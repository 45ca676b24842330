// JetStream's key-value buckets and object stores, and the keys of one.

import { get } from "./api.js";
import { element, finder, link, note, paged, toned } from "./dom.js";
import { count, duration, firstLine, shortTime, size } from "./text.js";

/** The server goes through all keys for each page. */
const KEYS_REFRESH_MILLISECONDS = 60_000;

/** @type {import("./dom.js").Column[]} */
const BUCKET_COLUMNS = [
  ["Name", ({ name, stream }) => link(name, "bucket", { stream })],
  ["Kind", (it) => (it.has_objects ? "object store" : "key-value")],
  ["History", (it) => count(it.history), "number"],
  ["Expiry", (it) => (it.age_max_seconds === null ? "never" : duration(it.age_max_seconds)), "number"],
  ["Size limit", (it) => size(it.bytes_max), "number"],
  ["Stream", ({ stream }) => link(stream, "stream", { stream })],
];

/** @param {import("./app.js").Visit} visit */
export function buckets(visit) {
  const draw = async () =>
    paged(visit, "Buckets", BUCKET_COLUMNS, await get("buckets", visit.parameters), "No buckets.");
  return [element("h1", {}, "Buckets"), finder(visit, "Find a bucket"), visit.refreshing(draw)];
}

/** @param {string} stream @param {string} prefix @returns {import("./dom.js").Column[]} */
function keyColumns(stream, prefix) {
  const hasValues = stream.startsWith("KV_");
  /** @param {{name: string}} key */
  const history = ({ name }) => link(name, "stream", { stream, key: prefix + name });
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    hasValues ? ["Key", history, "code"] : ["Object", (it) => it.name, "code"],
    ["Revision", (it) => it.revision, "number"],
    ["Stored (UTC)", (it) => shortTime(it.time), "code"],
    ["Size", (it) => (it.is_deleted ? toned("deleted", "absent") : size(it.value.size)), "number"],
  ];
  return hasValues ? [...columns, ["Value", (it) => firstLine(it.value), "code"]] : columns;
}

/** @param {import("./app.js").Visit} visit */
export function bucket(visit) {
  const { stream = "" } = visit.parameters;
  const draw = async () => {
    const found = await get("keys", visit.parameters);
    return paged(visit, "Keys", keyColumns(stream, found.prefix), found, "No keys.");
  };
  return [
    element("h1", {}, stream.replace(/^(KV|OBJ)_/, "")),
    note(["It is kept in the stream ", link(stream, "stream", { stream }), "."]),
    finder(visit, "Name contains"),
    visit.refreshing(draw, KEYS_REFRESH_MILLISECONDS),
  ];
}
