// @confluentinc/schemaregistry's serializers, as a client of exchange.py. KafkaJS carries the records.
const fs = require("node:fs");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const sr = require("@confluentinc/schemaregistry");
const { Kafka, logLevel } = require("kafkajs");

const kafka = new Kafka({ brokers: [process.env.BROKERS], logLevel: logLevel.NOTHING });
const registry = new sr.SchemaRegistryClient({ baseURLs: [process.env.SR_URL] });
const VALUE = sr.SerdeType.VALUE;

async function serializer(job) {
  if (job.format === "PROTOBUF") {
    const descriptors = fs.readFileSync(`${process.env.GENERATED}/descriptors`);
    const type = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, descriptors)).getMessage(job.message);
    const own = new sr.ProtobufSerializer(registry, VALUE, { autoRegisterSchemas: true });
    own.registry.add(type);
    return (record) => own.serialize(job.topic, protobuf.fromJson(type, record));
  }
  const references = [];
  for (const { name, subject, schema } of job.references) {
    const info = { schemaType: job.format, schema };
    await registry.register(subject, info, false);
    references.push({ name, subject, version: await registry.getVersion(subject, info, false, false) });
  }
  await registry.register(`${job.topic}-value`, { schemaType: job.format, schema: job.schema, references }, false);
  const Serializer = job.format === "AVRO" ? sr.AvroSerializer : sr.JsonSerializer;
  const own = new Serializer(registry, VALUE, { useLatestVersion: true, validate: true });
  return (record) => own.serialize(job.topic, record);
}

async function deserialize(job, value) {
  if (job.format !== "PROTOBUF") {
    const Deserializer = job.format === "AVRO" ? sr.AvroDeserializer : sr.JsonDeserializer;
    return new Deserializer(registry, VALUE, { validate: true }).deserialize(job.topic, value);
  }
  const own = new sr.ProtobufDeserializer(registry, VALUE, {});
  const message = await own.deserialize(job.topic, value);
  const type = own.fileRegistry.getMessage(message.$typeName);
  return protobuf.toJson(type, message, { useProtoFieldName: true, alwaysEmitImplicit: true });
}

async function write(jobs) {
  const producer = kafka.producer();
  await producer.connect();
  for (const job of jobs) {
    const serialize = await serializer(job);
    for (const record of job.records) {
      await producer.send({ topic: job.topic, messages: [{ value: await serialize(record) }] });
    }
  }
  await producer.disconnect();
}

async function read(jobs) {
  const consumer = kafka.consumer({ groupId: "javascript", maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topics: jobs.map((job) => job.topic), fromBeginning: true });
  const received = [];
  const count = jobs.flatMap((job) => job.records).length;
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer.run({ eachMessage: async (one) => received.push(one) === count && resolve() }).catch(reject);
  });
  await consumer.disconnect();
  const records = Object.fromEntries(jobs.map((job) => [job.topic, []]));
  for (const { topic, message } of received) {
    records[topic].push(await deserialize(jobs.find((job) => job.topic === topic), message.value));
  }
  console.log(JSON.stringify(records));
}

({ write, read })[process.argv[2]](JSON.parse(fs.readFileSync(0, "utf8"))).catch((error) => {
  console.error(error);
  process.exit(1);
});
