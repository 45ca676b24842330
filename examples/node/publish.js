// Publishes three orders. The second has an amount that cannot be billed.

import { Kafka, logLevel } from 'kafkajs';
import { BROKERS } from './addresses.js';

// By default, KafkaJS gives up after about ten seconds. A restart or a failover can take longer.
const retry = { retries: 60, maxRetryTime: 1000 };
const kafka = new Kafka({ brokers: BROKERS, retry, logLevel: logLevel.ERROR });

export const ORDERS = [
  { customer: 'ada', item: 'tea', cents: 450 },
  { customer: 'bob', item: 'cake', cents: -1 },
  { customer: 'eve', item: 'coffee', cents: 300 },
];

export async function publish() {
  // With idempotence, the client's retries store no order twice.
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  try {
    for (const order of ORDERS) {
      const message = { key: order.customer, value: JSON.stringify(order) };
      // This waits for the server's ack, and throws if the server refuses the order.
      await producer.send({ topic: 'shop-orders', messages: [message] });
    }
  } finally {
    await producer.disconnect();
  }
  console.log(`published ${ORDERS.length} orders`);
}
