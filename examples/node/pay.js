// Writes a payment as Avro, with its schema in the registry, and reads it back.

import { ConfluentSchemaRegistry, Consumer, Producer } from '@platformatic/kafka';
import { BROKERS, HTTP } from './addresses.js';

const topic = 'shop-payments';
const schema = JSON.stringify({
  type: 'record',
  name: 'Payment',
  fields: [{ name: 'customer', type: 'string' }, { name: 'cents', type: 'long' }],
});

/** The client only fetches schemas, so this registers ours and returns its id. */
async function register() {
  const response = await fetch(`${HTTP}/subjects/${topic}-value/versions`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ schema }),
  });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()).id;
}

export async function pay() {
  const metadata = { schemas: { value: await register() } };
  /** @type {ConfluentSchemaRegistry<Buffer, { customer: string, cents: number }>} */
  const registry = new ConfluentSchemaRegistry({ url: HTTP });
  // The client retries once a second, so this outlasts a restart or a failover.
  const client = { clientId: 'shop', bootstrapBrokers: BROKERS, retries: 60, registry };
  const producer = new Producer({ ...client, idempotent: true });
  // The client's reader always joins a group. This one commits nothing.
  const consumer = new Consumer({ ...client, groupId: 'shop-paying', autocommit: false });
  try {
    const value = { customer: 'ada', cents: 450 };
    const { offsets } = await producer.send({ messages: [{ topic, value, metadata }] });
    const payments = await consumer.consume({ topics: [topic], mode: 'manual', offsets });
    // A reader needs no copy of the schema, because each value begins with the schema's id.
    for await (const { value: payment } of payments) {
      console.log(`decoded a payment of ${payment.cents} cents by ${payment.customer}`);
      break;
    }
  } finally {
    await Promise.all([consumer.close(true), producer.close()]);
  }
}
