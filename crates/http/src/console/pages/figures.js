// Cards with one figure.

import { element, toned } from "./dom.js";

/** @param {string} title @param {unknown} figure */
export const card = (title, figure) =>
  element("div", { class: "card" }, toned(title, "quiet"), element("strong", {}, figure));

/** @param {...Element} all */
export const cards = (...all) => element("div", { class: "cards small" }, all);
