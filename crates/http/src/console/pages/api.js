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

/** @param {string} name @param {object} [parameters] */
export const get = async (name, parameters) => (await call(url(name, parameters))).json();

/** @param {string} name @param {object} body @param {object} [parameters] */
export async function post(name, body, parameters) {
  const options = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  return (await call(url(name, parameters), options)).json();
}
