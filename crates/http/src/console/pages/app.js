// The frame of the console: login, choice of the page, refreshing, keys and colours.

import { access } from "./access.js";
import { get, post } from "./api.js";
import { bucket, buckets } from "./buckets.js";
import { clients } from "./clients.js";
import { cluster } from "./cluster.js";
import { address, dialog, element, field, fill, form, note, submit, table } from "./dom.js";
import { group, groups } from "./groups.js";
import { overview } from "./overview.js";
import { publish } from "./publish.js";
import { queue } from "./queues.js";
import { schema, schemas } from "./schemas.js";
import { stream } from "./stream.js";
import { streams } from "./streams.js";
import { icebergTable, tables } from "./tables.js";

/** @type {Map<string, (visit: Visit) => any>} */
const PAGES = new Map([
  ...Object.entries({ overview, streams, groups, buckets, tables, clients, schemas, cluster, access, publish }),
  ...Object.entries({ stream, group, queue, bucket, table: icebergTable, schema }),
]);
/** The list that a page belongs to. */
const PARENTS = {
  stream: "streams",
  group: "groups",
  queue: "groups",
  buckets: "streams",
  bucket: "streams",
  table: "tables",
  schema: "schemas",
};
const REFRESH_MILLISECONDS = 5000;
const RENEWAL_MILLISECONDS = 30_000;
const FOCUSABLE = "a, button, [tabindex]";
const main = document.querySelector("main");

/** The time that the user spends on one page. */
export class Visit {
  #left = new AbortController();
  #refreshers = [];
  /** Tells that the user has left the page. */
  signal = this.#left.signal;
  /** @type {{name: string | null, server: string, mode: string, may: string[], has_token: boolean}} */
  session = { name: null, server: "", mode: "", may: [], has_token: false };

  constructor() {
    const [page, ...query] = location.hash.slice(1).split("?");
    this.page = PAGES.has(page) ? page : "overview";
    this.parameters = Object.fromEntries(new URLSearchParams(query.join("?")));
  }

  leave() {
    this.#left.abort();
  }

  /** Changes parameters of the page without losing the focus. */
  change(parameters) {
    if (this.signal.aborted) return;
    Object.assign(this.parameters, parameters);
    history.replaceState(null, "", address(this.page, this.parameters));
    return this.refresh();
  }

  /** Draws the whole page anew, also the parts that do not refresh themselves. */
  async reload() {
    if (!this.signal.aborted) await show();
  }

  refresh() {
    return Promise.all(this.#refreshers.map((refresh) => refresh()));
  }

  /** An element that shows what `draw` returns, and is drawn anew after each interval. @param {() => Promise<any>} draw */
  refreshing(draw, milliseconds = REFRESH_MILLISECONDS) {
    const [failure, content] = [element("p", { class: "bad", role: "alert" }), element("div")];
    let [newest, timer] = [0, 0];
    const refresh = async () => {
      const turn = ++newest;
      clearTimeout(timer);
      const [drawn, error] = await draw().then(
        (it) => [it],
        (it) => [null, it],
      );
      if (turn !== newest || this.signal.aborted) return;
      if (error?.status === 401) return show(() => login(error.message));
      fill(failure, error && error.message + (content.hasChildNodes() ? " The figures below are old." : ""));
      if (!error) replace(content, drawn);
      wait();
    };
    const wait = () => {
      timer = setTimeout(() => this.signal.aborted || (isBusy() ? wait() : refresh()), milliseconds);
    };
    this.#refreshers.push(refresh);
    refresh();
    return [failure, content];
  }
}

/** Whether a refresh would be unseen, or would take away what the user works with. */
const isBusy = () => document.hidden || document.querySelector("dialog") || !getSelection().isCollapsed;

/** Replaces the content, and keeps the focus on the same link or button. */
function replace(content, drawn) {
  const nameOf = (it) => it.getAttribute("aria-label") ?? it.getAttribute("href") ?? it.textContent;
  const focused = content.contains(document.activeElement) && nameOf(document.activeElement);
  fill(content, drawn);
  if (focused)
    [...content.querySelectorAll(FOCUSABLE)].find((it) => nameOf(it) === focused)?.focus({ preventScroll: true });
}

let visit = new Visit();

/** Shows the page that the address names, or `instead`. @param {() => any} [instead] */
async function show(instead) {
  visit.leave();
  const own = (visit = new Visit());
  let content;
  try {
    own.session = await get("session");
    content = await (instead ?? PAGES.get(own.page))(own);
  } catch (error) {
    content = error.status === 401 ? login(error.message) : [element("h1", {}, "No page"), note(error.message, "bad")];
  }
  if (own.signal.aborted) return;
  const { name, server, mode } = own.session;
  fill(document.getElementById("session"), server && `${name ? `${name} on ` : ""}server ${server}`);
  document.getElementById("logout").hidden = !name;
  document.getElementById("login").hidden = Boolean(name) || mode === "open";
  for (const it of document.querySelectorAll("header nav a")) {
    it.ariaCurrent = it.getAttribute("href") === address(PARENTS[own.page] ?? own.page) ? "page" : null;
  }
  document.querySelector("dialog")?.close();
  const wasOnTab = document.activeElement.matches(".tabs a");
  fill(main, content);
  document.title = `${main.querySelector("h1").textContent} · Liftbridge`;
  /** @type {HTMLElement} */ (main.querySelector(wasOnTab ? ".tabs [aria-current]" : "[autofocus]") ?? main).focus({
    preventScroll: true,
  });
}

function login(reason) {
  const logIn = (values) => post("login", values).then(() => show());
  const name = field("Name (empty for a token)", "name", { autocomplete: "username", autofocus: true });
  const secret = field("Password or token", "secret", {
    type: "password",
    autocomplete: "current-password",
    required: true,
  });
  return [element("h1", {}, "Log in"), note(reason), form("column", logIn, name, secret, submit("Log in"))];
}

/** Moves the focus to the next or previous row that can be opened. */
function step(by) {
  const rows = [...main.querySelectorAll("tbody tr")].filter((it) => it.querySelector(FOCUSABLE));
  const next = rows[Math.max(0, rows.findIndex((it) => it.contains(document.activeElement)) + by)];
  /** @type {HTMLElement} */ (next?.querySelector(FOCUSABLE))?.focus();
}

function back() {
  if (PARENTS[visit.page]) location.hash = address(PARENTS[visit.page]);
}

function help() {
  const rows = [
    ["/", "search"],
    ["j, k", "next and previous row"],
    ["Enter", "open"],
    ["Esc", "close, or go back"],
    ["?", "this help"],
  ];
  dialog(
    "Shortcuts",
    table(
      "Shortcuts",
      [
        ["Key", ([key]) => key, "code"],
        ["Action", ([, action]) => action],
      ],
      rows,
    ),
  );
}

const search = () => /** @type {HTMLInputElement} */ (main.querySelector("input[type=search]"))?.select();
const KEYS = { "/": search, j: () => step(1), k: () => step(-1), Escape: back, "?": help };

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog")) return;
  const isTyping = document.activeElement.matches("input, textarea, select");
  const action = isTyping ? event.key === "Escape" && (() => main.focus({ preventScroll: true })) : KEYS[event.key];
  if (!action) return;
  event.preventDefault();
  action();
});

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

function paint() {
  document.documentElement.dataset.theme = localStorage.getItem("theme") ?? (systemIsDark.matches ? "dark" : "light");
}

document.getElementById("theme").onclick = () => {
  localStorage.setItem("theme", document.documentElement.dataset.theme === "dark" ? "light" : "dark");
  paint();
};
document.getElementById("help").onclick = help;
document.getElementById("login").onclick = () => show(() => login(""));
document.getElementById("logout").onclick = () => post("logout", {}).finally(() => show());
// If a renewal fails, the token ends, and the next call asks for a login.
setInterval(() => visit.session.has_token && post("renew", {}).catch(() => {}), RENEWAL_MILLISECONDS);
systemIsDark.onchange = paint;
addEventListener("hashchange", () => show());
paint();
show();
