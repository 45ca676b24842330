// Writes a payment as Avro, with its schema in the registry, and reads it back.

import { SchemaRegistry, SchemaType } from '@kafkajs/confluent-schema-registry';
import { Kafka, logLevel } from 'kafkajs';
import { BROKERS, HTTP } from './addresses.js';

// By default, KafkaJS gives up after about ten seconds. A restart or a failover can take longer.
const retry = { retries: 60, maxRetryTime: 1000 };
const kafka = new Kafka({ brokers: BROKERS, retry, logLevel: logLevel.ERROR });

const topic = 'shop-payments';
const schema = JSON.stringify({
  type: 'record',
  name: 'Payment',
  fields: [{ name: 'customer', type: 'string' }, { name: 'cents', type: 'long' }],
});

/** @param {Buffer} value */
async function write(value) {
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  const sending = producer.send({ topic, messages: [{ partition: 0, value }] });
  const [ack] = await sending.finally(() => producer.disconnect());
  return String(ack.baseOffset);
}

/** @param {string} offset */
async function read(offset) {
  // KafkaJS can read only in a group. This one commits nothing.
  const consumer = kafka.consumer({ groupId: 'shop-paying', maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  return new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => {
      if (!payload.restart) reject(payload.error);
    });
    consumer.run({
      autoCommit: false,
      eachMessage: async ({ partition, message }) => {
        if (partition === 0 && message.offset === offset) resolve(message.value);
      },
    }).catch(reject);
    consumer.seek({ topic, partition: 0, offset });
  }).finally(() => consumer.disconnect());
}

export async function pay() {
  const registry = new SchemaRegistry({ host: HTTP });
  const subject = 'shop-payments-value';
  const { id } = await registry.register({ type: SchemaType.AVRO, schema }, { subject });
  const offset = await write(await registry.encode(id, { customer: 'ada', cents: 450 }));
  // A reader needs no copy of the schema, because each value begins with the schema's id.
  const payment = await registry.decode(await read(offset));
  console.log(`decoded a payment of ${payment.cents} cents by ${payment.customer}`);
}
