// KafkaJS writes the records of test_exchange.py, or prints those of a topic. Arguments: ADDRESS write CODEC | read COUNT
const { Kafka, CompressionTypes, logLevel } = require('kafkajs')

const [address, mode, argument] = process.argv.slice(2)
const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING })
const text = (bytes) => bytes?.toString() ?? null

async function write() {
  const producer = kafka.producer()
  await producer.connect()
  const messages = [
    { key: 'key', value: 'value '.repeat(50), headers: { a: ['1', '2'] } },
    { key: null, value: 'no key' },
    { key: 'no value', value: null },
  ]
  const compression = argument === 'gzip' ? CompressionTypes.GZIP : CompressionTypes.None
  await producer.send({ topic: 'exchange', messages, compression })
  await producer.disconnect()
}

// The transactions of test_transactions.py, which has `transactions` in the place of the codec.
async function writeTransactions() {
  const producer = kafka.producer({ transactionalId: 'writer', idempotent: true, maxInFlightRequests: 1 })
  await producer.connect()
  for (const value of ['first', 'aborted', 'last']) {
    const transaction = await producer.transaction()
    await transaction.send({ topic: 'exchange', messages: [{ value }] })
    await (value === 'aborted' ? transaction.abort() : transaction.commit())
  }
  await producer.disconnect()
}

async function read() {
  const consumer = kafka.consumer({ groupId: 'kafkajs', maxWaitTimeInMs: 50 })
  await consumer.subscribe({ topic: 'exchange', fromBeginning: true })
  let left = Number(argument)
  await new Promise((done) => {
    const eachMessage = async ({ message }) => {
      const headers = Object.entries(message.headers).flatMap(([name, all]) => [all].flat().map((it) => [name, text(it)]))
      console.log(JSON.stringify([text(message.key), text(message.value), headers]))
      if (--left === 0) done()
    }
    consumer.run({ eachMessage })
  })
  await consumer.disconnect()
}

if (mode === 'read') read()
else if (argument === 'transactions') writeTransactions()
else write()
