"""confluent-kafka-python's serializers, as a client of exchange.py."""

import importlib
import json
import os
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format

REGISTRY = SchemaRegistryClient({"url": os.environ["SR_URL"]})
BROKERS = {"bootstrap.servers": os.environ["BROKERS"]}


def message_class(job):
    return getattr(importlib.import_module(job["file"].replace(".proto", "_pb2")), job["message"].split(".")[-1])


def serializer(job):
    conf = {"schema.id.serializer": header_schema_id_serializer} if job.get("has_guid") else None
    if job["format"] == "PROTOBUF":
        serialize = ProtobufSerializer(message_class(job), REGISTRY, conf)
        return lambda record, context: serialize(json_format.ParseDict(record, message_class(job)()), context)
    references = []
    for reference in job["references"]:
        schema = Schema(reference["schema"], job["format"])
        REGISTRY.register_schema(reference["subject"], schema)
        version = REGISTRY.lookup_schema(reference["subject"], schema).version
        references.append(SchemaReference(reference["name"], reference["subject"], version))
    schema = Schema(job["schema"], job["format"], references)
    return AvroSerializer(REGISTRY, schema, conf=conf) if job["format"] == "AVRO" else JSONSerializer(schema, REGISTRY, conf=conf)


def deserializer(job):
    if job["format"] == "AVRO":
        return AvroDeserializer(REGISTRY)
    if job["format"] == "JSON":
        return JSONDeserializer(None, schema_registry_client=REGISTRY)
    deserialize = ProtobufDeserializer(message_class(job), schema_registry_client=REGISTRY)
    return lambda value, context: json_format.MessageToDict(
        deserialize(value, context), preserving_proto_field_name=True, always_print_fields_with_no_presence=True)


def write(jobs):
    producer = Producer(BROKERS)
    for job in jobs:
        serialize = serializer(job)
        for record in job["records"]:
            context = SerializationContext(job["topic"], MessageField.VALUE, [])
            producer.produce(job["topic"], serialize(record, context), headers=context.headers)
    assert producer.flush(60) == 0


def read(jobs):
    consumer = Consumer({**BROKERS, "group.id": "python", "enable.auto.commit": False})
    consumer.assign([TopicPartition(job["topic"], 0, OFFSET_BEGINNING) for job in jobs])
    deserializers, records = {job["topic"]: deserializer(job) for job in jobs}, {job["topic"]: [] for job in jobs}
    for message in consumer.consume(sum(len(job["records"]) for job in jobs), 60):
        topic = message.topic()
        records[topic].append(deserializers[topic](message.value(), SerializationContext(topic, MessageField.VALUE, message.headers())))
    consumer.close()
    print(json.dumps(records))


{"write": write, "read": read}[sys.argv[1]](json.load(sys.stdin))
