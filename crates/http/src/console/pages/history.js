// The charts of a stream, a group or a queue, and the choice of their period.

import { get } from "./api.js";
import { MESSAGES, chart } from "./chart.js";
import { button, element, note, row, toned } from "./dom.js";

const PERIODS = { "15m": "15 minutes", "1h": "1 hour", "1d": "1 day" };

const GROUP = { lag: "Lag in messages", waiting: "Not committed", out: "Committed" };
/** The words for each kind of subject. Groups have the names of their protocols. */
const WORDS = {
  stream: { lag: "Worst lag in messages", waiting: "Of its groups and queues", out: "Delivered" },
  liftbridge: GROUP,
  kafka: GROUP,
  queue: { lag: "Backlog and pending messages", waiting: "Not done", out: "Done" },
};

/** @param {import("./app.js").Visit} visit @param {keyof typeof WORDS} kind @param {string} name */
export async function charts(visit, kind, name) {
  const { period = "15m" } = visit.parameters;
  // The rest of the page is of use without them.
  const found = await get("history", { kind, name, period }).catch((error) => ({ refusal: error.message }));
  if (found.refusal) return note(found.refusal, "warn");
  if (found.is_off) return note("This server keeps no history, because `limits.history.bytes` is 0.");

  const choices = Object.entries(PERIODS).map(([value, text]) =>
    button(text, () => visit.change({ period: value }), { "aria-pressed": `${value === period}` }),
  );
  const begins = found.begins_at_ms && new Date(found.begins_at_ms).toISOString().slice(0, 19).replace("T", " ");
  const times = { endsAt: found.ends_at_ms, stepSeconds: found.step_seconds };
  const words = WORDS[kind];
  const rates = [
    { name: "Published", values: found.messages_in },
    { name: words.out, values: found.messages_out },
  ];
  return [
    row(choices, toned(begins ? `The history begins at ${begins} UTC.` : "Nothing is measured yet.", "quiet")),
    element(
      "div",
      { class: "cards charts" },
      chart(words.lag, [{ name: words.waiting, values: found.lag }], times, MESSAGES),
      chart("Messages per second", rates, times, MESSAGES),
    ),
  ];
}
