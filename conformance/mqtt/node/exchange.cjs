// MQTT.js receives its own messages at each QoS, and resumes a session. Arguments: URL PROTOCOL-VERSION
const assert = require('node:assert/strict');
const { on, once } = require('node:events');
const mqtt = require('mqtt');

const [url, version] = process.argv.slice(2);

async function connect(clientId) {
  const client = mqtt.connect(url, {
    clientId,
    protocolVersion: Number(version),
    clean: false,
    reconnectPeriod: 0,
    autoAssignTopicAlias: true,
    properties: { sessionExpiryInterval: 3600 },
  });
  const messages = on(client, 'message');
  const [{ sessionPresent }] = await once(client, 'connect');
  const receive = async () => {
    const [topic, payload, { qos }] = (await messages.next()).value;
    return { topic, payload, qos };
  };
  return { client, sessionPresent, receive };
}

async function main() {
  const absent = await connect('absent');
  await absent.client.subscribeAsync('node/#', { qos: 2 });
  await absent.client.endAsync();

  const present = await connect('present');
  await present.client.subscribeAsync('node/+', { qos: 2 });
  const sent = [0, 1, 2].map((qos) => ({ topic: 'node/oslo', payload: Buffer.alloc(200_000, qos), qos }));
  for (const message of sent) {
    await present.client.publishAsync(message.topic, message.payload, { qos: message.qos });
    assert.deepEqual(await present.receive(), message);
  }
  await present.client.endAsync();

  const returned = await connect('absent');
  assert.ok(returned.sessionPresent);
  assert.deepEqual([await returned.receive(), await returned.receive()], sent.slice(1));
  await returned.client.endAsync();
  console.log('done');
}

main();
