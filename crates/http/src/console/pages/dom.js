// Builds the parts of pages. Every string becomes a text node, never markup.

import { query } from "./api.js";
import { count, printable } from "./text.js";

/** The most rows that the server sends of a list. */
const ROWS_MAX = 100;

/**
 * Makes an element. Attributes that are functions become handlers. Children that are null or false are left out.
 * @param {string} tag @param {object} attributes @param {...any} children @returns {any}
 */
export function element(tag, attributes = {}, ...children) {
  const isDrawing = ["svg", "path"].includes(tag);
  const made = isDrawing ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") made[name] = value;
    else if (value != null && value !== false) made.setAttribute(name, value === true ? "" : value);
  }
  return fill(made, ...children);
}

/** Replaces the children of an element. @param {Element} parent @param {...any} children */
export function fill(parent, ...children) {
  const present = children.flat(Infinity).filter((child) => child != null && child !== false);
  parent.replaceChildren(...present.map((child) => (typeof child === "string" ? printable(child) : child)));
  return parent;
}

export const address = (page, parameters = {}) => `#${page}${query(parameters)}`;
export const link = (text, page, parameters) => element("a", { href: address(page, parameters) }, text);
export const button = (text, onclick, more = {}) => element("button", { type: "button", onclick, ...more }, text);
export const submit = (text) => element("button", { type: "submit" }, text);
export const row = (...children) => element("div", { class: "row" }, children);
export const note = (text, tone = "quiet") => element("p", { class: tone }, text);
export const toned = (text, tone) => element("span", { class: tone }, text);
export const heading = (text) => element("h2", {}, text);
/** A paragraph that screen readers announce when it changes. */
export const status = () => element("p", { role: "status" });

/** A labelled input. */
export function field(label, name, more = {}) {
  return element("label", {}, label, element("input", { name, autocomplete: "off", spellcheck: "false", ...more }));
}

/** A labelled input of several lines. @param {string} label @param {string} name @param {number} rows */
export function area(label, name, rows, text = "") {
  const input = element("textarea", { name, rows, spellcheck: "false" });
  input.value = text;
  return element("label", {}, label, input);
}

/** A labelled choice. @param {[string, string][]} options Each has a value and a text. */
export function choice(label, name, options, chosen = "") {
  const items = options.map(([value, text]) => element("option", { value, selected: value === chosen }, text));
  return element("label", {}, label, element("select", { name }, items));
}

/**
 * A form that shows why its action has failed. It takes no second submit while the first one runs.
 * @param {"row" | "column"} layout @param {(values: any) => any} action
 */
export function form(layout, action, ...children) {
  const failure = element("p", { class: "bad", role: "alert" });
  let isRunning = false;
  const onsubmit = async (event) => {
    event.preventDefault();
    if (isRunning) return;
    isRunning = true;
    fill(failure);
    try {
      await action(Object.fromEntries(new FormData(event.target)));
    } catch (error) {
      fill(failure, error.message);
    }
    isRunning = false;
  };
  return element("form", { class: layout, onsubmit }, children, failure);
}

/** Folds controls away on a phone, where they would fill the screen. @param {string} title @param {...any} children */
export function foldedOnPhone(title, ...children) {
  if (!matchMedia("(width < 40rem)").matches) return children;
  return element("details", { class: "folded" }, element("summary", {}, title), children);
}

/** Opens a dialog. Esc closes it. */
export function dialog(title, ...children) {
  const made = element("dialog", { "aria-label": title, onclose: () => made.remove() }, heading(title), children);
  made.append(row(button("Close", () => made.close())));
  document.body.append(made);
  made.showModal();
  return made;
}

/** Opens a dialog with a form. It closes when the action has succeeded. */
export function ask(title, verb, action, ...children) {
  const finish = async (values) => {
    await action(values);
    made.close();
  };
  const made = dialog(title, form("column", finish, children, submit(verb)));
}

/** Asks for a name before a change that cannot be undone. @param {string} kind What has the name. */
export function askForName(verb, kind, name, action, ...children) {
  const checked = ({ typed }) => {
    if (typed !== name) throw new Error(`That is not the name of this ${kind}.`);
    return action();
  };
  ask(`${verb}: ${name}`, verb, checked, children, field("Type its name", "typed"));
}

/**
 * The links to the parts of a page, and the name of the chosen part. The first one is the default.
 * @param {import("./app.js").Visit} visit @param {string[]} titles @param {object} kept The parameters of all parts.
 */
export function tabs({ page, parameters }, titles, kept = {}) {
  const names = titles.map((title) => title.toLowerCase());
  const chosen = names.includes(parameters.tab) ? parameters.tab : names[0];
  const links = names.map((name, index) => {
    const href = address(page, { ...kept, tab: index > 0 ? name : "" });
    return element("a", { href, "aria-current": name === chosen && "page" }, titles[index]);
  });
  return { chosen, bar: element("nav", { class: "tabs", "aria-label": "Parts of this page" }, links) };
}

/** @typedef {[title: string, cell: (row: any) => any, kind?: "number" | "code" | "prose"]} Column */

/** @param {Column[]} columns */
export function tableRow(columns, values) {
  return element(
    "tr",
    {},
    // A phone shows each title beside its value.
    columns.map(([title, cell, kind]) => element("td", { class: kind, "data-title": title }, cell(values))),
  );
}

/** @param {string} label @param {Column[]} columns @param {any[]} rows */
export function table(label, columns, rows) {
  const titles = columns.map(([title, , kind]) =>
    element("th", { scope: "col", class: kind === "number" && kind }, title),
  );
  const parts = [
    element("thead", {}, element("tr", {}, titles)),
    element(
      "tbody",
      {},
      rows.map((it) => tableRow(columns, it)),
    ),
  ];
  // A table that is too wide scrolls, and the keyboard must reach it for that.
  return element(
    "div",
    { class: "table", role: "region", "aria-label": label, tabindex: 0 },
    element("table", {}, parts),
  );
}

/**
 * One page of a list from the server, with links to the pages beside it.
 * @param {import("./app.js").Visit} visit @param {Column[]} columns @param {string} empty The text for no rows.
 */
export function paged({ page, parameters }, label, columns, { count: all, rows, missing = [] }, empty) {
  const skip = Number(parameters.skip) || 0;
  const turn = (text, by) => link(text, page, { ...parameters, skip: Math.max(0, skip + by) || "" });
  return [
    missing.map((line) => note(line, "warn")),
    rows.length ? table(label, columns, rows) : note(empty),
    (skip > 0 || all > rows.length) &&
      row(
        toned(`${count(skip + 1)} to ${count(skip + rows.length)} of ${count(all)}`, "quiet"),
        skip > 0 && turn("Previous", -ROWS_MAX),
        skip + rows.length < all && turn("Next", ROWS_MAX),
      ),
  ];
}

/** Fields that narrow a list while the user types. @param {import("./app.js").Visit} visit */
export function finder(visit, label, ...more) {
  const search = field(label, "find", { type: "search", value: visit.parameters.find });
  const narrow = (values) => visit.change({ ...values, skip: "" });
  const made = form("row", narrow, search, more);
  let timer = 0;
  made.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => narrow(Object.fromEntries(new FormData(made))), 120);
  };
  return made;
}
