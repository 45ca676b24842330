// nats.js publishes and reads through failures. test_cluster.py describes the arguments and the output.
const { setTimeout: sleep } = require('node:timers/promises');
const { jetstream, jetstreamManager } = require('@nats-io/jetstream');
const { connect, nanos } = require('@nats-io/transport-node');

const STREAM = 'ORDERS';
const SUBJECT = 'orders.node';
// The milliseconds for one attempt, and for an ack.
const PATIENCE = 3000;
const PAUSE = 50;
const WITH_ACKS = { filter_subject: SUBJECT, ack_policy: 'explicit', ack_wait: nanos(PATIENCE) };

// Repeats a call until it succeeds.
async function persist(call) {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      console.error(String(error));
      await sleep(PAUSE);
    }
  }
}

// Tries once. If the ack does not count, the message comes again.
async function acknowledge(message, event) {
  if (await message.ackAck({ timeout: PATIENCE }).catch((error) => console.error(String(error)))) {
    console.log(event, message.string());
  }
}

async function publish(js) {
  process.stdin.resume();
  let id;
  for (let number = 0; !process.stdin.readableEnded || !id; number++) {
    id = `node-${number}`;
    console.log('sending', id);
    const { seq } = await persist(() => js.publish(SUBJECT, id, { msgID: id }));
    console.log('stored', id, String(seq));
    await sleep(PAUSE);
  }
  console.log('finished', id);
}

async function pull(js, manager) {
  await persist(() => manager.consumers.add(STREAM, { ...WITH_ACKS, durable_name: 'node-pull' }));
  const consumer = await persist(() => js.consumers.get(STREAM, 'node-pull'));
  for (;;) {
    const messages = [];
    try {
      for await (const message of await consumer.fetch({ max_messages: 10, expires: 1000 })) {
        console.log('pulled', message.string());
        messages.push(message);
      }
    } catch (error) {
      console.error(String(error));
      await sleep(PAUSE);
    }
    await Promise.all(messages.map((message) => acknowledge(message, 'pull-confirmed')));
  }
}

async function receivePushes(js, manager) {
  const config = { ...WITH_ACKS, durable_name: 'node-push', deliver_subject: 'deliveries.node', max_ack_pending: 20 };
  await persist(() => manager.consumers.add(STREAM, config));
  const consumer = await persist(() => js.consumers.getPushConsumer(STREAM, 'node-push'));
  for await (const message of await consumer.consume()) {
    console.log('pushed', message.string());
    await acknowledge(message, 'push-confirmed');
  }
  throw new Error('the push consumer has ended');
}

async function readInOrder(js) {
  const consumer = await persist(() => js.consumers.get(STREAM));
  for await (const message of await consumer.consume({ expires: PATIENCE, idle_heartbeat: PATIENCE / 2 })) {
    console.log('ordered', message.string());
  }
  throw new Error('the ordered consumer has ended');
}

async function main() {
  const servers = process.argv[2].split(',');
  const options = { servers, noRandomize: true, maxReconnectAttempts: -1, reconnectTimeWait: PAUSE };
  const connection = await persist(() => connect(options));
  const js = jetstream(connection, { timeout: PATIENCE });
  const manager = await persist(() => jetstreamManager(connection));
  await Promise.all([publish(js), pull(js, manager), receivePushes(js, manager), readInOrder(js)]);
}

main();
