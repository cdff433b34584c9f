// The transactional producer of kafkajs. ../transactors.py describes the command line.

const { readFileSync } = require('node:fs')
const { createInterface } = require('node:readline')
const { Kafka } = require('kafkajs')

const [, bootstrap, ca, topic] = process.argv.slice(2)
const kafka = new Kafka({
  brokers: bootstrap.split(','),
  ssl: ca ? { ca: readFileSync(ca) } : undefined,
  sasl: process.env.KAFKA_TOKEN ? { mechanism: 'plain', username: 'token', password: process.env.KAFKA_TOKEN } : undefined,
  // It would log to standard output.
  logCreator: () => ({ log }) => console.error(JSON.stringify(log)),
})
const retry = process.env.KAFKA_IMPATIENT ? { retries: 3 } : undefined
const producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1, retry })

let transaction
const queued = []
const calls = {
  begin: async () => { transaction = await producer.transaction() },
  send: value => transaction.send({ topic, messages: [{ key: value, value }] }),
  queue: async value => queued.push({ value }),
  offset: offset => transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions: [{ partition: 0, offset }] }] }),
  commit: async () => {
    if (queued.length > 0) await transaction.send({ topic, messages: queued.splice(0) })
    await transaction.commit()
  },
  abort: () => {
    queued.length = 0
    return transaction.abort()
  },
}

async function main() {
  await producer.connect()
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, argument] = line.split(' ')
    console.log(await calls[name](argument).then(() => 'ok', String))
  }
}

main()
