// Bills the orders as a worker of a queue. It uses HTTP, because our client has no share consumer.

import { setTimeout as sleep } from 'node:timers/promises';
import { HTTP } from './addresses.js';

export const TRIES = 3;

/** @param {{ customer: string, cents: number }} order */
function charge({ customer, cents }) {
  if (!(cents > 0)) throw new Error('the amount must be positive');
  console.log(`billed ${customer} ${cents} cents`);
}

/**
 * Repeats a request until it is answered, so the worker outlasts a restart or a failover.
 * @param {string} path
 * @param {object[]} [body]
 */
async function post(path, body) {
  while (true) {
    const reply = await fetch(`${HTTP}/v1/queues/shop-billing/${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(30_000),
    })
      .then(async (response) => ({ status: response.status, text: await response.text() }))
      .catch((error) => ({ status: 503, text: String(error.cause ?? error) }));
    if (reply.status === 200) {
      const answer = JSON.parse(reply.text);
      if (!answer.results?.includes('unavailable')) return answer;
    } else if (reply.status !== 503) {
      throw new Error(reply.text);
    }
    console.error(`waiting for the server: ${reply.text}`);
    await sleep(1000);
  }
}

/**
 * @param {number} limit
 * @param {AbortSignal} stop
 */
export async function bill(limit, stop) {
  let ended = 0;
  while (ended < limit && !stop.aborted) {
    const { messages } = await post('take?wait=1');
    for (const job of messages) {
      let result;
      try {
        charge(JSON.parse(job.value));
        result = { outcome: 'ack' };
      } catch (error) {
        // The server retries the job, and makes a dead letter after the last attempt.
        result = { outcome: 'retry', error: /** @type {Error} */ (error).message };
        console.log(`attempt ${job.tries} for ${job.key} failed: ${result.error}`);
      }
      // A job whose ack is lost runs again, so a real charge must be safe to repeat.
      const { results } = await post('settle', [{ ticket: job.ticket, ...result }]);
      if (results[0] !== 'ok') console.error(`the job for ${job.key} may run again`);
      if (result.outcome === 'ack' || job.tries >= TRIES) ended += 1;
    }
  }
}
