// The dialog that shows one message.

import { call, post, url } from "./api.js";
import { button, dialog, element, fill, form, link, note, row, status, submit, table } from "./dom.js";
import { stored } from "./publish.js";
import { base64Of, bytesOf, hexDump, indented, isBinary, isCut, isJson, readable, size, textOf } from "./text.js";

/** With one of these headers, the server would take the copy for a repetition. */
const IDS = /^(Liftbridge-Message-Id|Nats-Msg-Id)$/i;

/** @type {import("./dom.js").Column[]} */
const HEADERS = [
  ["Header", ([name]) => readable(name), "code"],
  ["Value", ([, value]) => readable(value), "code"],
];

export function openMessage(stream, message, mayPublish) {
  const { partition, offset, time, key, value, headers, decoded, schema_id, decode_error } = message;
  const text = textOf(value);
  const shown = element("pre", { tabindex: 0, role: "region", "aria-label": "Value" });
  // Indenting drops the blanks outside of quotes, so any other text would be garbled.
  const hasJson = text != null && isJson(text, isCut(value));
  const views = {
    ...(decoded && { Decoded: () => indented(textOf(decoded) ?? "") + (isCut(decoded) ? "…" : "") }),
    Text: () => text ?? new TextDecoder().decode(bytesOf(value)),
    ...(hasJson && { JSON: () => indented(text) }),
    Hex: () => hexDump(bytesOf(value)),
  };
  const buttons = Object.keys(views).map((name) => button(name, () => show(name)));
  const show = (name) => {
    fill(shown, views[name]());
    buttons.forEach((it) => it.setAttribute("aria-pressed", `${it.textContent === name}`));
  };
  show(decoded ? "Decoded" : isBinary(value) ? "Hex" : hasJson ? "JSON" : "Text");
  const whole = url("value", { stream, partition, offset, isolation: "read_uncommitted" });
  const hidden = message.header_count - headers.length;
  dialog(
    `Partition ${partition}, offset ${offset}`,
    note(`Stored at ${time}. ${message.is_null ? "The value is null" : `The value has ${size(value.size)}`}.`),
    message.producer_time && note(`The producer's time is ${message.producer_time}.`),
    key && element("p", {}, "Key: ", element("code", {}, readable(key))),
    message.decoded_key && element("p", {}, "Decoded key: ", element("code", {}, readable(message.decoded_key))),
    decoded &&
      element(
        "p",
        {},
        schema_id == null ? "It is MessagePack." : link(`Schema ${schema_id}`, "schema", { id: schema_id }),
      ),
    decode_error && note(`It cannot be decoded: ${decode_error}`, "warn"),
    row(buttons, element("span", {}, element("a", { href: whole, download: true }, "Download"))),
    shown,
    isCut(value) && note("This is the start of the value. The download has all of it."),
    headers.length > 0 && table("Headers", HEADERS, headers),
    hidden > 0 && note(`${hidden} more headers are not shown.`),
    mayPublish && sender(stream, message, whole),
  );
}

/** The form that publishes the message again. */
function sender(stream, { partition, key, value, headers, header_count }, whole) {
  const outcome = status();
  const send = async () => {
    const isComplete = headers.length === header_count && ![key, ...headers.flat()].some((it) => it && isCut(it));
    if (!isComplete || headers.some(([name]) => textOf(name) == null)) {
      throw new Error(
        "The console does not have the whole key and headers of this message, so it cannot send it again.",
      );
    }
    const bytes = isCut(value) ? base64Of(new Uint8Array(await (await call(whole)).arrayBuffer())) : value.base64;
    const pairs = headers.map(([name, content]) => [textOf(name), content.base64]).filter(([name]) => !IDS.test(name));
    const copy = { partition, key: key?.base64, headers: pairs, value: bytes, waits_for_all: true };
    fill(outcome, stored(stream, await post("publish", copy, { stream })));
  };
  return form("row", send, submit("Send again"), outcome);
}
