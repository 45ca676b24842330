// Publishes three orders. The second has an amount that cannot be billed.

import { Producer, compatibilityPartitioner, stringSerializers } from '@platformatic/kafka';
import { BROKERS } from './addresses.js';

export const ORDERS = [
  { customer: 'ada', item: 'tea', cents: 450 },
  { customer: 'bob', item: 'cake', cents: -1 },
  { customer: 'eve', item: 'coffee', cents: 300 },
];

export async function publish() {
  const producer = new Producer({
    clientId: 'shop',
    bootstrapBrokers: BROKERS,
    serializers: stringSerializers,
    idempotent: true, // This implies acks=all, and a retry stores no order twice.
    retries: 60, // One a second, to outlast a restart or a failover.
    partitioner: compatibilityPartitioner, // The default does not hash keys as Java does.
  });
  const messages = ORDERS.map((order) => (
    { topic: 'shop-orders', key: order.customer, value: JSON.stringify(order) }
  ));
  // This waits for the server's acks, and throws if the server refuses an order.
  await producer.send({ messages }).finally(() => producer.close());
  console.log(`published ${ORDERS.length} orders`);
}
