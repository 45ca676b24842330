// The calls to the server.

/** The server has refused a call, or has not answered (status 0). */
export class Refusal extends Error {
  /** @param {string} message @param {number} status */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/** A query without its empty parameters. @param {object} parameters */
export function query(parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== "" && value != null);
  return given.length ? `?${new URLSearchParams(given)}` : "";
}

/** @param {string} name @param {object} parameters */
export const url = (name, parameters = {}) => `api/${name}${query(parameters)}`;

/** @param {string} address @param {RequestInit} [options] */
export async function call(address, options) {
  const answer = await fetch(address, options).catch(() => {
    throw new Refusal("The server does not answer.", 0);
  });
  if (answer.ok) return answer;
  const { error = `The server has answered with status ${answer.status}.` } = await answer.json().catch(() => ({}));
  throw new Refusal(error, answer.status);
}

/** A whole number that JavaScript would round stays text. @param {Response} answer */
async function read(answer) {
  const exact = (_, value, { source = "" } = {}) =>
    value > Number.MAX_SAFE_INTEGER && /^\d+$/.test(source) ? source : value;
  return JSON.parse((await answer.text()) || "{}", exact);
}

/** @param {string} name @param {object} [parameters] */
export const get = async (name, parameters) => read(await call(url(name, parameters)));

/** @param {string} method @param {string} name @param {object} [body] @param {object} [parameters] */
export async function send(method, name, body, parameters) {
  const options = { method, headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  return read(await call(url(name, parameters), options));
}

/** @param {string} name @param {object} [body] @param {object} [parameters] */
export const post = (name, body, parameters) => send("POST", name, body, parameters);

/** @param {string} name */
export const streamPath = (name) => `v1/streams/${encodeURIComponent(name)}`;

/** @param {string} name */
export const queuePath = (name) => `v1/queues/${encodeURIComponent(name)}`;
