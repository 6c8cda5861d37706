// KafkaJS, in the role `consume` of tests/chaos/parts/disruptions/applications.py.
'use strict'
const fs = require('fs')
const { setTimeout: sleep } = require('timers/promises')
const { Kafka } = require('kafkajs')

const [brokers, topic, , ...words] = process.argv.slice(2)
const settings = Object.fromEntries(words.map(word => word.split('=')))

async function eachMessage({ message }) {
  while (fs.existsSync(process.env.BUSY_FILE ?? '')) await sleep(100)
  console.log(`consumed ${Number(message.value)} ${process.hrtime.bigint()}`)
}

async function consume() {
  const consumer = new Kafka({ brokers: brokers.split(',') }).consumer({ groupId: settings['group.id'] ?? topic })
  await consumer.connect()
  await consumer.subscribe({ topic })
  await consumer.run({ eachMessage })
}

consume()
