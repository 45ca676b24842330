// The warnings about unfinished jobs in the dialogs that can lose them.

import { get, streamPath } from "./api.js";
import { element, fill, note } from "./dom.js";
import { count } from "./text.js";

/** @typedef {{queue: string | null, ordered: boolean, unfinished: number, delayed: number}} Jobs */

/** @param {string} stream @param {Jobs} jobs @param {string} consequence */
function warning(stream, { queue, unfinished, delayed }, consequence) {
  const subject = queue === null ? "A queue" : `The queue ${queue}`;
  const amount = `${count(unfinished)} unfinished jobs in ${stream}, ${count(delayed)} of them delayed`;
  return note(`${subject} has ${amount}. ${consequence}`, "warn");
}

/**
 * A part of a dialog that fills itself when the server has counted.
 * @param {string} stream @param {string} consequence @param {(jobs: Jobs) => boolean} isAffected
 */
export function jobsAtStake(stream, consequence, isAffected = () => true) {
  const place = element("div", { "aria-live": "polite" }, note("Counting unfinished jobs…"));
  /** @param {{queues: Jobs[]}} answer */
  const show = ({ queues }) => {
    const affected = queues.filter((jobs) => jobs.unfinished > 0 && isAffected(jobs));
    fill(place, ...affected.map((jobs) => warning(stream, jobs, consequence)));
  };
  /** @param {Error} error */
  const showUnknown = (error) => fill(place, note(`The number of unfinished jobs is unknown: ${error.message}`, "warn"));
  get(`${streamPath(stream)}/jobs`).then(show, showUnknown);
  return place;
}
