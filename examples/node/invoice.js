// Writes exactly one invoice for each order, in a transaction.

import { once } from 'node:events';
import { Kafka, logLevel } from 'kafkajs';
import { BROKERS } from './addresses.js';

// By default, KafkaJS gives up after about ten seconds. A restart or a failover can take longer.
const retry = { retries: 60, maxRetryTime: 1000 };
const kafka = new Kafka({ brokers: BROKERS, retry, logLevel: logLevel.ERROR });

// Run only one copy of this program. KafkaJS does not tell the server which member of the
// group commits, so two copies with different ids could both invoice an order in a rebalance.
const producer = kafka.producer({ transactionalId: 'shop-invoicing-1', idempotent: true });
const groupId = 'shop-invoicing';

/** @param {import('kafkajs').EachMessagePayload} order */
async function writeInvoice({ topic, partition, message }) {
  const { customer, cents } = JSON.parse(String(message.value));
  const value = JSON.stringify({ customer, cents });
  const partitions = [{ partition, offset: String(BigInt(message.offset) + 1n) }];
  // The invoice and the group's position are committed together or not at all.
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'shop-invoices', messages: [{ key: message.key, value }] });
  await transaction.sendOffsets({ consumerGroupId: groupId, topics: [{ topic, partitions }] });
  await transaction.commit();
  console.log(`invoiced ${customer}`);
}

/**
 * KafkaJS would retry the order, although a commit that was not answered may have succeeded.
 * Exiting is safe, because the next run continues after the last commit.
 * @param {Error} error
 */
function exit(error) {
  console.error(error);
  process.exit(1);
}

/**
 * @param {number} limit
 * @param {AbortSignal} stop
 */
export async function invoice(limit, stop) {
  const stopped = once(stop, 'abort');
  await producer.connect();
  // The first transaction ends any that an earlier run left open. That must precede reading.
  await (await producer.transaction()).abort();
  const consumer = kafka.consumer({ groupId, sessionTimeout: 10_000, maxWaitTimeInMs: 500 });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) exit(payload.error);
  });
  await consumer.connect();
  await consumer.subscribe({ topics: ['shop-orders'], fromBeginning: true });
  let invoiced = 0;
  const finished = new Promise((resolve) => {
    consumer.run({
      autoCommit: false,
      eachMessage: async (order) => {
        await writeInvoice(order).catch(exit);
        if (++invoiced >= limit) resolve(invoiced);
      },
    }).catch(exit);
  });
  await Promise.race([finished, stopped]);
  await consumer.disconnect();
  await producer.disconnect();
}
