// The form that publishes one message.

import { post } from "./api.js";
import { area, choice, element, field, fill, form, link, row, status, submit, toned } from "./dom.js";
import { base64Of, rate } from "./text.js";

/** Says where a message was stored. */
export function stored(stream, { partition, offset, milliseconds, duplicate, warning }) {
  const place = link(`partition ${partition}, offset ${offset}`, "stream", { stream, partition, at: offset });
  if (duplicate) return ["Not stored: a message with this id is at ", place, "."];
  return ["Stored at ", place, ` in ${rate(milliseconds)} ms.`, warning && toned(` But ${warning}.`, "warn")];
}

/** @param {import("./app.js").Visit} visit */
export function publish(visit) {
  const outcome = status();
  const send = async ({ stream, partition, key, headers, value, ack }) => {
    fill(outcome);
    const message = {
      partition: partition === "" ? null : Number(partition),
      key: key === "" ? null : base64Of(key),
      headers: headers
        .split(/\r?\n/)
        .filter((line) => line.trim())
        .map(header),
      value: base64Of(value),
      waits_for_all: ack === "all",
      encodes: true,
    };
    fill(outcome, stored(stream, await post("publish", message, { stream })));
  };
  return [
    element("h1", {}, "Publish"),
    form(
      "column",
      send,
      row(
        field("Stream", "stream", { value: visit.parameters.stream, required: true }),
        field("Key", "key"),
        field("Partition", "partition", { type: "number", min: 0, placeholder: "by key" }),
      ),
      area("Value", "value", 8),
      area("Headers, one name=value in each line", "headers", 2),
      choice("Ack policy", "ack", Object.entries({ all: "All in-sync replicas", leader: "The leader" })),
      submit("Publish"),
      outcome,
    ),
  ];
}

function header(line) {
  const end = line.indexOf("=");
  if (end < 1) throw new Error(`A header must be name=value, but one line is: ${line}`);
  return [line.slice(0, end), base64Of(line.slice(end + 1))];
}
