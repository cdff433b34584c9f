// @platformatic/kafka. ../clients.py describes the command line, and ../transactors.py that after the word `transactor`.

const { readFileSync } = require('node:fs')
const { createInterface } = require('node:readline')

const isTransactor = process.argv[2] === 'transactor'
const [client, mode, bootstrap, ca, topic, token = process.env.KAFKA_TOKEN] = isTransactor
  ? [process.argv[3], 'transactor', ...process.argv.slice(4)]
  : process.argv.slice(2)
// Each release is installed under the name of its client.
const { Consumer, Producer, stringDeserializers, stringSerializers } = require(client)

const options = {
  clientId: client,
  bootstrapBrokers: bootstrap.split(','),
  ...(ca && { tls: { ca: readFileSync(ca) } }),
  ...(token && { sasl: { mechanism: 'PLAIN', username: 'token', password: token } }),
}
const newProducer = more => new Producer({ ...options, serializers: stringSerializers, ...more })
const input = () => createInterface({ input: process.stdin })

async function produce() {
  const lines = readFileSync(0, 'utf8').trimEnd().split('\n')
  const producer = newProducer({ compression: process.env.KAFKA_COMPRESSION ?? 'none' })
  await producer.send({ messages: lines.map(line => ({ topic, key: line, value: line })) })
  await producer.close()
}

async function idempotent() {
  const producer = newProducer({ idempotent: true })
  for await (const line of input()) {
    const [name, value] = line.split(' ')
    await producer.send({ messages: [{ topic: name, value }] })
    console.log()
  }
  await producer.close()
}

async function consume() {
  const consumer = new Consumer({ ...options, groupId: topic, deserializers: stringDeserializers })
  const stream = await consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' })
  process.once('SIGTERM', () => stream.close())
  for await (const { partition, value } of stream) console.log(`${partition} ${value}`)
  await consumer.close()
}

async function transactor() {
  const producer = newProducer({ idempotent: true, transactionalId: topic })
  let transaction
  const send = value => transaction.send({ messages: [{ topic, key: value, value }] })
  const calls = {
    begin: async () => { transaction = await producer.beginTransaction() },
    send,
    queue: send,
    commit: () => transaction.commit(),
    abort: () => transaction.abort(),
  }
  for await (const line of input()) {
    const [name, argument] = line.split(' ')
    console.log(await calls[name](argument).then(() => 'ok', String))
  }
}

({ produce, idempotent, consume, transactor })[mode]()
