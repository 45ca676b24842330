// The messages of a stream: a search, and the live view.

import { call, get, url } from "./api.js";
import { button, choice, element, field, fill, form, row, status, submit, table, tableRow } from "./dom.js";
import { openMessage } from "./message.js";
import { count, firstLine } from "./text.js";

/** The most messages that the live view keeps. */
const LIVE_ROWS_MAX = 200;
const RETRY_MILLISECONDS = 1000;
/** How many partitions a search names with their offsets. The others are folded away. */
const RANGES_SHOWN = 4;

const STARTS = { "": "automatic", end: "the newest", earliest: "from the start" };
const ISOLATIONS = { "": "only committed", read_uncommitted: "also open and aborted" };

/** A condition is looked for in the whole stream. Without one, the newest messages matter most. */
const startOf = (values) =>
  values.at || values.start || (values.key || values.text || values.header ? "earliest" : "end");

/** @param {import("./app.js").Visit} visit */
export function messages(visit, { may, paused }) {
  const { stream, partition, key, text, header, start, at, isolation } = visit.parameters;
  const open = (message) => openMessage(stream, message, may.includes("Publish"));
  /** @type {import("./dom.js").Column[]} */
  const columns = [
    ["Offset", (it) => button(it.offset, () => open(it), { class: "link" })],
    ["Partition", (it) => it.partition],
    ["Time", (it) => it.time, "code"],
    ["Key", (it) => firstLine(it.key), "code"],
    [
      "Headers",
      (it) =>
        it.headers
          .slice(0, 3)
          .map(([name]) => firstLine(name))
          .join(", "),
      "code",
    ],
    ["Value", (it) => firstLine(it.decoded ?? it.value), "code"],
  ];
  const view = new MessageView(visit, columns);
  const isLive = () => liveButton.ariaPressed === "true";
  const setLive = (isOn) => fill(liveButton, isOn ? "Stop" : "Watch live").setAttribute("aria-pressed", `${isOn}`);
  const filterOf = (/** @type {any} */ { partition, key, text, header, isolation }) => {
    return { stream, partition, key, text, header, isolation };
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
  return [controls, view.state, view.more, view.results];
}

/** A table that shows the result of the newest search, or the live view. */
class MessageView {
  state = status();
  more = element("div");
  results = element("div");
  #work = new AbortController();

  constructor(visit, columns) {
    this.columns = columns;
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

  /** `passed` has the starts of the pages up to this one, so that the user can go back. It is empty at first. */
  async search(filter, start, passed = []) {
    const signal = this.stop("Searching…");
    const isBackward = start === "end";
    const place = isBackward ? { from: start, before: passed.at(-1) } : { from: passed.at(-1) ?? start };
    const found = await get("messages", { ...filter, ...place }).catch((error) => error);
    if (signal.aborted) return;
    if (found instanceof Error) {
      fill(this.results);
      return this.#say(found.message, "bad");
    }
    const rows = found.messages;
    fill(this.results, rows.length > 0 && table("Messages", this.columns, rows));
    const ranges = found.searched.map((it) => `partition ${it.partition} from ${it.from} to ${BigInt(it.to) - 1n}`);
    const searched = ranges.length
      ? `Searched ${ranges.slice(0, RANGES_SHOWN).join(", ")}`
      : "There was nothing to search";
    const rest = found.at_end ? "" : isBackward ? "Older messages were not searched." : "The stream has more.";
    const end = found.trouble ?? rest;
    this.#say(`${count(rows.length)} found. ${searched}. ${end}`, found.trouble ? "warn" : "quiet");
    const others = ranges.slice(RANGES_SHOWN);
    const turn = (name, pages) =>
      button(name, async () => {
        await this.search(filter, start, pages);
        const buttons = [...this.more.querySelectorAll("button")];
        (buttons.find((it) => it.textContent === name) ?? buttons[0])?.focus();
      });
    const starts = passed.length > 0 ? passed : [found.start];
    const turns = [
      starts.length > 1 && turn(isBackward ? "Newer messages" : "Go back", starts.slice(0, -1)),
      !found.at_end && turn(isBackward ? "Older messages" : "Search on", [...starts, found.next]),
    ].filter(Boolean);
    fill(
      this.more,
      others.length > 0 &&
        element("details", {}, element("summary", {}, `and ${others.length} more`), others.join(", ")),
      turns.length > 0 && row(turns),
    );
  }

  /** Shows new messages until `stop`. After a break it goes on at the position that it has reached. */
  watch(filter) {
    const signal = this.stop("Connecting…");
    const body = fill(this.results, table("Messages", this.columns, [])).querySelector("tbody");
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
        body.prepend(...messages.reverse().map((it) => tableRow(this.columns, it)));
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
