// kafkajs. ../clients.py describes the command line.

const { readFileSync } = require('node:fs')
const { createInterface } = require('node:readline')
const { CompressionTypes, Kafka } = require('kafkajs')

const [, mode, bootstrap, ca, topic, token] = process.argv.slice(2)
const kafka = new Kafka({
  brokers: bootstrap.split(','),
  ssl: { ca: readFileSync(ca) },
  sasl: token ? { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: token }) } : undefined,
  // It would log to standard output.
  logCreator: () => ({ log }) => console.error(JSON.stringify(log)),
})

async function produce() {
  const lines = readFileSync(0, 'utf8').trimEnd().split('\n')
  const producer = kafka.producer()
  await producer.connect()
  const compression = process.env.KAFKA_COMPRESSION ? CompressionTypes.GZIP : CompressionTypes.None
  await producer.send({ topic, compression, messages: lines.map(line => ({ key: line, value: line })) })
  await producer.disconnect()
}

async function produceOneByOne() {
  const producer = kafka.producer({ idempotent: true })
  await producer.connect()
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, value] = line.split(' ')
    await producer.send({ topic: name, messages: [{ value }] })
    console.log()
  }
  await producer.disconnect()
}

async function consume() {
  const consumer = kafka.consumer({ groupId: topic })
  process.once('SIGTERM', () => consumer.disconnect())
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ partition, message }) => console.log(`${partition} ${message.value}`) })
}

if (mode === 'produce') produce()
else if (mode === 'idempotent') produceOneByOne()
else consume()
