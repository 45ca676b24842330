// Reads the orders in a consumer group.

import { once } from 'node:events';
import { Kafka, logLevel } from 'kafkajs';
import { BROKERS } from './addresses.js';

// By default, KafkaJS gives up after about ten seconds. A restart or a failover can take longer.
const retry = { retries: 60, maxRetryTime: 1000 };
const kafka = new Kafka({ brokers: BROKERS, retry, logLevel: logLevel.ERROR });

/**
 * @param {number} limit
 * @param {AbortSignal} stop
 */
export async function ship(limit, stop) {
  const stopped = once(stop, 'abort');
  const groupId = 'shop-shipping';
  // After a failover, KafkaJS joins as a new member and waits until its old session ends.
  const consumer = kafka.consumer({ groupId, sessionTimeout: 10_000, maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topics: ['shop-orders'], fromBeginning: true });
  let shipped = 0;
  const finished = new Promise((resolve, reject) => {
    // KafkaJS restarts the consumer after a lost connection, but not after every error.
    consumer.on(consumer.events.CRASH, ({ payload }) => {
      if (!payload.restart) reject(payload.error);
    });
    consumer.run({
      // The client commits an order only after this function returns, so a crash skips none.
      eachMessage: async ({ message }) => {
        const order = JSON.parse(String(message.value));
        console.log(`shipped ${order.item} to ${order.customer}`);
        if (++shipped >= limit) resolve(shipped);
      },
    }).catch(reject);
  });
  // Leaving the group lets another reader take over at once.
  await Promise.race([finished, stopped]).finally(() => consumer.disconnect());
}
