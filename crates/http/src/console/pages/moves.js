// The dialog that moves a group or a queue, after a preview.

import { dialog, element, field, fill, form, note, submit, table } from "./dom.js";
import { count } from "./text.js";

const ROWS_MAX = 100;

/** @type {import("./dom.js").Column[]} */
const MOVES = [
  ["Partition", (it) => it.partition],
  ["From", (it) => it.from ?? "no position", "number"],
  ["To", (it) => it.to, "number"],
];

/**
 * @param {import("./app.js").Visit} visit @param {string} name @param {string[]} streams Those that it reads.
 * @param {(wish: object) => Promise<{partitions: object[], skipped: number, repeated: number}>} send
 */
export function move(visit, name, streams, send) {
  const outcome = element("div");
  let turn = 0;
  /** @param {Record<string, string>} values */
  const preview = async ({ stream, partition, to }) => {
    const [own, wanted] = [turn, { stream, to, partition: partition === "" ? null : Number(partition) }];
    const apply = async () => {
      await send(wanted);
      made.close();
      await visit.refresh();
    };
    const { partitions, skipped, repeated } = await send({ ...wanted, preview: true });
    if (own !== turn) return;
    fill(
      outcome,
      table("Preview", MOVES, partitions.slice(0, ROWS_MAX)),
      partitions.length > ROWS_MAX && note(`These are the first of ${count(partitions.length)} partitions.`),
      note(`Messages that are skipped: ${count(skipped)}. Messages that are read again: ${count(repeated)}.`, "warn"),
      form("row", apply, submit("Move")),
    );
  };
  const fields = [
    field("Stream", "stream", { value: streams[0], list: "streams", required: true }),
    element(
      "datalist",
      { id: "streams" },
      streams.map((value) => element("option", { value })),
    ),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "all" }),
    field("To: start, end, an offset or a time", "to", { value: "start", required: true }),
  ];
  const wish = form("row", preview, fields, submit("Preview"));
  // The button that moves must never stand below other words than those of its preview.
  wish.oninput = () => {
    turn += 1;
    fill(outcome);
  };
  const made = dialog(`Move the position: ${name}`, wish, outcome);
}
