// The messages of a stream: a search, and the live view.

import { call, get, url } from "./api.js";
import {
  button,
  choice,
  element,
  field,
  fill,
  foldedOnPhone,
  form,
  row,
  status,
  submit,
  table,
  tableRow,
  toned,
} from "./dom.js";
import { openMessage } from "./message.js";
import { count, firstLine, shortTime } from "./text.js";

/** The most messages that the live view keeps. */
const LIVE_ROWS_MAX = 200;
const RETRY_MILLISECONDS = 1000;
/** How many partitions a search names with their offsets. More are folded away. */
const RANGES_SHOWN = 4;
const FIELDS_MAX = 40;

const STARTS = { "": "automatic", end: "the newest", earliest: "from the start" };
const ISOLATIONS = { "": "only committed", read_uncommitted: "also open and aborted" };

/** A condition is looked for in the whole stream. Without one, the newest messages matter most. */
const startOf = (values) =>
  values.at || values.start || (values.key || values.text || values.header || values.where ? "earliest" : "end");

/** A null and an empty text must not look like each other, or like the text "null". */
const shown = (text) => (text === null ? toned("null", "absent") : text === "" ? toned("empty", "absent") : text);
const valueOf = (it) => shown(it.is_null ? null : firstLine(it.decoded ?? it.value));

/** @param {string[]} names The fields that get a column. @returns {import("./dom.js").Column[]} */
function columnsOf(rows, names, open) {
  const headers = (it) => it.headers.slice(0, 3).map(([name]) => firstLine(name));
  const ofField = (name) => (it) => shown(it.fields.find(([own]) => own === name)?.[1]);
  const hasNoColumn = (it) => !it.fields.some(([name]) => names.includes(name));
  /** @type {any[]} */
  const columns = [
    ["Offset", (it) => button(it.offset, () => open(it), { class: "link" })],
    ["Partition", (it) => it.partition],
    ["Stored (UTC)", (it) => shortTime(it.time), "code"],
    rows.some((it) => it.producer_time) && ["Produced (UTC)", (it) => shortTime(it.producer_time), "code"],
    (!names.length || rows.some((it) => it.key)) && ["Key", (it) => it.key && shown(firstLine(it.decoded_key ?? it.key)), "code"],
    !names.length && ["Headers", (it) => headers(it).join(", "), "code"],
    (!names.length || rows.some(hasNoColumn)) && ["Value", (it) => hasNoColumn(it) && valueOf(it), "code"],
    ...names.map((name) => [name || '""', ofField(name), "code"]),
  ];
  return columns.filter(Boolean);
}

/** @param {import("./app.js").Visit} visit */
export function messages(visit, { allowed, paused }) {
  const { stream, partition, key, text, where, header, start, at, isolation } = visit.parameters;
  const view = new MessageView(visit, (message) => openMessage(stream, message, allowed.includes("Publish")));
  const isLive = () => liveButton.ariaPressed === "true";
  const setLive = (isOn) => fill(liveButton, isOn ? "Stop" : "Watch live").setAttribute("aria-pressed", `${isOn}`);
  const filterOf = (/** @type {any} */ { partition, key, text, where, header, isolation }) => {
    return { stream, partition, key, text, where, header, isolation };
  };
  const search = (values) => {
    setLive(false);
    visit.change(values);
    return view.search(filterOf(values), startOf(values));
  };
  const liveButton = button("Watch live", () => {
    setLive(!isLive());
    if (isLive()) view.watch(filterOf(Object.fromEntries(new FormData(controls))));
    else view.stop("The live view has stopped.");
  });
  const controls = form(
    "row",
    search,
    field("Value contains", "text", { type: "search", value: text, size: 14 }),
    field("Fields", "where", { value: where, placeholder: "temp > 20 and origin = JFK", size: 24 }),
    field("Key", "key", { value: key, size: 10 }),
    field("Header, or name=value", "header", { value: header, size: 12 }),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "all", value: partition }),
    choice("Search", "start", Object.entries(STARTS), start),
    field("Or from offset or time", "at", { value: at, placeholder: "-1h or 2026-01-31", size: 18 }),
    choice("Transactions", "isolation", Object.entries(ISOLATIONS), isolation),
    submit("Search"),
    liveButton,
  );
  // Reading would resume the stream, so that must be the user's choice.
  if (paused) fill(view.state, "This stream is paused. A search or the live view resumes it.");
  else view.search(filterOf(visit.parameters), startOf(visit.parameters));
  return [foldedOnPhone("Search and live view", controls), view.state, view.more, view.results];
}

/** A table that shows the result of the newest search, or the live view. */
class MessageView {
  state = status();
  more = element("div");
  results = element("div");
  #work = new AbortController();

  constructor(visit, open) {
    this.visit = visit;
    this.open = open;
    this.results.onclick = ({ target }) => {
      if (!target.closest("button") && getSelection().isCollapsed)
        target.closest("tr")?.querySelector("button")?.click();
    };
    visit.signal.addEventListener("abort", () => this.#work.abort());
  }

  /** Ends the search or the live view. Returns the signal for the next one. */
  stop(text) {
    this.#work.abort();
    this.#work = new AbortController();
    fill(this.more);
    this.#say(text);
    return this.#work.signal;
  }

  #say(text, tone = "quiet") {
    fill(this.state, text).className = tone;
  }

  /**
   * Shows a page of the search that begins at `start`. The page lies between two positions, from which others go on.
   * @param {{from: string, before?: string}} place Where this page begins. From "end" it goes backward.
   */
  async search(filter, start, place = { from: start }) {
    const signal = this.stop("Searching…");
    const found = await get("messages", { ...filter, ...place }).catch((error) => error);
    if (signal.aborted) return;
    if (found instanceof Error) {
      fill(this.results);
      return this.#say(found.message, "bad");
    }
    const isBackward = place.from === "end";
    const rows = isBackward === (start === "end") ? found.messages : found.messages.reverse();
    const ranges = found.searched.map((it) => `partition ${it.partition} from ${it.from} to ${BigInt(it.to) - 1n}`);
    const offsets = found.searched.reduce((sum, it) => sum + BigInt(it.to) - BigInt(it.from), 0n);
    const covered =
      ranges.length > RANGES_SHOWN
        ? `${count(offsets)} offsets in ${count(ranges.length)} partitions`
        : ranges.join(", ");
    const rest = found.at_end ? "" : `${isBackward ? "Older" : "Newer"} messages were not searched.`;
    const summary = `${count(rows.length)} found. ${covered ? `Searched ${covered}` : "There was nothing to search"}.`;
    this.#say(`${summary} ${rest} ${found.trouble ?? ""}`.trim(), found.trouble ? "warn" : "quiet");
    const turn = (name, next) =>
      button(name, async () => {
        await this.search(filter, start, next);
        const buttons = [...this.more.querySelectorAll("button")];
        (buttons.find((it) => it.textContent === name) ?? buttons[0])?.focus();
      });
    const hasOlder = isBackward ? !found.at_end : place.from !== "earliest";
    const hasNewer = isBackward ? Boolean(place.before) : !found.at_end;
    const names = [...new Set(rows.flatMap((it) => it.fields.map(([name]) => name)))].slice(0, FIELDS_MAX);
    const download = (text, format) => {
      const href = url("export", { ...filter, from: start, format, columns: JSON.stringify(names) });
      return element("a", { href, download: true }, text);
    };
    fill(
      this.more,
      ranges.length > RANGES_SHOWN &&
        element("details", {}, element("summary", {}, "Searched offsets"), ranges.join(", ")),
      row(
        hasNewer && turn("Newer messages", { from: isBackward ? found.start : found.next }),
        hasOlder && turn("Older messages", { from: "end", before: isBackward ? found.next : found.start }),
        this.#showRows(rows, names),
        rows.length > 0 &&
          !found.trouble &&
          element("span", {}, "All pages as ", download("CSV", "csv"), " or ", download("NDJSON", "ndjson")),
      ),
    );
  }

  /** Returns the button that chooses between fields and whole values, if there are fields. */
  #showRows(rows, names) {
    const draw = () => {
      const hasColumns = !this.visit.parameters.whole;
      toggle.ariaPressed = `${hasColumns}`;
      fill(
        this.results,
        rows.length > 0 && table("Messages", columnsOf(rows, hasColumns ? names : [], this.open), rows),
      );
    };
    const toggle = button("Fields as columns", () => {
      this.visit.change({ whole: this.visit.parameters.whole ? "" : "1" });
      draw();
    });
    draw();
    return names.length > 0 && toggle;
  }

  /** Shows new messages until `stop`. After a break it goes on at the position that it has reached. */
  watch(filter) {
    const signal = this.stop("Connecting…");
    const columns = columnsOf([], [], this.open);
    const body = fill(this.results, table("Messages", columns, [])).querySelector("tbody");
    let [from, left, timer, source] = ["new", 0, 0, null];
    const disconnect = () => {
      clearTimeout(timer);
      source?.close();
    };
    const connect = () => {
      disconnect();
      // A browser opens few connections to one server, so a hidden tab gives up its own.
      if (document.hidden || signal.aborted) return;
      source = new EventSource(url("live", { ...filter, from }));
      source.onmessage = (event) => {
        const { messages, skipped } = JSON.parse(event.data);
        [from, left] = [event.lastEventId, left + skipped];
        body.prepend(...messages.reverse().map((it) => tableRow(columns, it)));
        while (body.rows.length > LIVE_ROWS_MAX) body.lastChild.remove();
        this.#say(
          `Live, newest first.${left ? ` ${count(left)} messages came too fast and are not shown.` : ""}`,
          "good",
        );
      };
      source.onerror = async () => {
        disconnect();
        const reason = await reasonOfBreak(source.url);
        if (signal.aborted) return;
        this.#say(`The live view is interrupted, and tries again. ${reason}`, "warn");
        timer = setTimeout(connect, RETRY_MILLISECONDS);
      };
    };
    signal.addEventListener("abort", disconnect);
    document.addEventListener("visibilitychange", connect, { signal });
    connect();
  }
}

/** An `EventSource` does not tell why it has failed. The same request by `fetch` does. */
function reasonOfBreak(address) {
  return call(address).then(
    (answer) => answer.body.cancel().then(() => ""),
    (error) => error.message,
  );
}
