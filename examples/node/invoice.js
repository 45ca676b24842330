// Writes exactly one invoice for each order, in a transaction.

import { Consumer, Producer, compatibilityPartitioner } from '@platformatic/kafka';
import { BROKERS } from './addresses.js';

// One retry a second outlasts a restart. After a failover, the client can fail to find the
// group's server and give up, so have a supervisor restart this program.
const client = { clientId: 'shop', bootstrapBrokers: BROKERS, retries: 60 };

/**
 * @param {number} limit
 * @param {AbortSignal} stop
 */
export async function invoice(limit, stop) {
  const producer = new Producer({
    ...client,
    transactionalId: 'shop-invoicing-1',
    idempotent: true,
    producerId: -1n, // The client's default is 0, which the server refuses on a second run.
    producerEpoch: -1,
    partitioner: compatibilityPartitioner, // The default does not hash keys as Java does.
    timeout: 60_000, // The server aborts a transaction that takes longer.
  });
  const groupId = 'shop-invoicing';
  const consumer = new Consumer({ ...client, groupId, sessionTimeout: 10_000, maxWaitTime: 500 });
  try {
    // Beginning a transaction ends any that an earlier run left open. That must precede reading.
    await (await producer.beginTransaction()).cancel();
    const orders = await consumer.consume({
      topics: ['shop-orders'],
      mode: 'committed',
      fallbackMode: 'earliest',
      autocommit: false,
    });
    if (stop.aborted) return;
    stop.addEventListener('abort', () => orders.close());
    // In a rebalance, the client reads the group's position without waiting for an open
    // transaction, so an order can arrive twice. Skip it, and run only one copy of this program.
    const lastOffsets = new Map();
    let invoiced = 0;
    for await (const message of orders) {
      if (message.offset <= (lastOffsets.get(message.partition) ?? -1n)) continue;
      const { customer, cents } = JSON.parse(String(message.value));
      const value = Buffer.from(JSON.stringify({ customer, cents }));
      // The invoice and the group's position are committed together or not at all.
      // An error ends the program, and the next run continues after the last commit.
      const transaction = await producer.beginTransaction();
      await transaction.send({ messages: [{ topic: 'shop-invoices', key: message.key, value }] });
      await transaction.addConsumer(consumer);
      await transaction.addOffset(message);
      await transaction.commit();
      lastOffsets.set(message.partition, message.offset);
      console.log(`invoiced ${customer}`);
      if (++invoiced >= limit) break;
    }
  } finally {
    await Promise.all([consumer.close(true), producer.close()]);
  }
}
