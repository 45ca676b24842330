// A small shop. It runs all its steps for three orders, or the step that its argument names.

import { HTTP } from './addresses.js';
import { TRIES, bill } from './bill.js';
import { invoice } from './invoice.js';
import { pay } from './pay.js';
import { ORDERS, publish } from './publish.js';
import { ship } from './ship.js';

/** @type {Record<string, (limit: number, stop: AbortSignal) => Promise<void>>} */
const STEPS = { publish, ship, bill, pay, invoice };

/**
 * @param {string} path
 * @param {object} body
 */
async function create(path, body) {
  const response = await fetch(`${HTTP}/v1/${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  // 409 means that an earlier run has created it.
  if (!response.ok && response.status !== 409) throw new Error(text);
}

const chosen = process.argv.slice(2);
if (!chosen.every((name) => Object.hasOwn(STEPS, name))) {
  console.error(`the steps are: ${Object.keys(STEPS).join(', ')}`);
  process.exit(1);
}

for (const name of ['shop-orders', 'shop-payments', 'shop-invoices']) {
  // With this setting, Liftbridge's tools put a key into the same partition as our client does.
  await create('streams', { name, partitions: 2, settings: { 'key-hash': 'murmur2' } });
}
const settings = { tries: TRIES, retry: '1s' };
await create('queues', { name: 'shop-billing', streams: ['shop-orders'], settings });

const stop = new AbortController();
process.once('SIGINT', () => {
  stop.abort();
  // A clean stop needs the server, which may be down.
  setTimeout(() => process.exit(1), 10_000).unref();
});

// A reader that runs alone goes on until Ctrl-C, as in a real service.
const limit = chosen.length > 0 ? Infinity : ORDERS.length;
for (const name of chosen.length > 0 ? chosen : Object.keys(STEPS)) {
  if (!stop.signal.aborted) await STEPS[name](limit, stop.signal);
}
