// Reads the orders in a consumer group.

import { Consumer } from '@platformatic/kafka';
import { BROKERS } from './addresses.js';

/**
 * @param {number} limit
 * @param {AbortSignal} stop
 */
export async function ship(limit, stop) {
  const consumer = new Consumer({
    clientId: 'shop',
    bootstrapBrokers: BROKERS,
    groupId: 'shop-shipping',
    retries: 60, // One a second, to outlast a restart or a failover.
    sessionTimeout: 10_000, // After a crash, the group waits this long for the missing member.
    maxWaitTime: 500,
  });
  try {
    const orders = await consumer.consume({
      topics: ['shop-orders'],
      mode: 'committed', // By default, the client ignores the group's position.
      fallbackMode: 'earliest',
      autocommit: false, // It would commit orders that are not shipped yet.
    });
    if (stop.aborted) return;
    stop.addEventListener('abort', () => orders.close());
    let shipped = 0;
    for await (const message of orders) {
      const order = JSON.parse(String(message.value));
      console.log(`shipped ${order.item} to ${order.customer}`);
      await message.commit();
      if (++shipped >= limit) break;
    }
  } finally {
    // Leaving the group lets another reader take over at once.
    await consumer.close(true);
  }
}
