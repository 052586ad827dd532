"""Compares the CLI's Protobuf records with those of confluent-kafka's serializer. Usage: protobuf_bytes.py URL BROKER STREAMBUS"""
import json
import subprocess
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format

url, broker, streambus = sys.argv[1:]

TEXT = """syntax = "proto3"; package shop;
message Event {
  map<string, Key> tags = 1;
  message Paid { string paid = 1; }
  message Refunded { string refunded = 1; }
}
message Key { oneof id { string name = 1; } int32 region = 2; Key parent = 3; repeated int32 path = 4; }"""

DESCRIPTOR = """name: "event.proto" package: "shop" syntax: "proto3"
message_type { name: "Event"
  field { name: "tags" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Event.TagsEntry" }
  nested_type { name: "TagsEntry" options { map_entry: true }
    field { name: "key" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
    field { name: "value" number: 2 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Key" } }
  nested_type { name: "Paid" field { name: "paid" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }
  nested_type { name: "Refunded" field { name: "refunded" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } } }
message_type { name: "Key" oneof_decl { name: "id" }
  field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING oneof_index: 0 }
  field { name: "region" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 }
  field { name: "parent" number: 3 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Key" }
  field { name: "path" number: 4 label: LABEL_REPEATED type: TYPE_INT32 } }"""

KEY = {"name": "a", "region": 7, "path": [3, 1]}
VALUES = {
    "shop.Event.Paid": {"paid": "5"},
    "shop.Event.Refunded": {"refunded": "6"},
    "shop.Key": {**KEY, "parent": KEY},
    "shop.Event": {"tags": {"x": KEY}},
}

pool = descriptor_pool.DescriptorPool()
pool.Add(text_format.Parse(DESCRIPTOR, descriptor_pb2.FileDescriptorProto()))
registry = SchemaRegistryClient({"url": url})
producer = Producer({"bootstrap.servers": broker})
consumer = Consumer({"bootstrap.servers": broker, "group.id": "protobuf-bytes", "enable.auto.commit": False})


def cli(*args, stdin=""):
    return subprocess.run([streambus, *args, "-b", broker], input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout


def exchange(topic, name, value):
    """The serializer and then the CLI write the value, and each reads the other's record."""
    message_class = message_factory.GetMessageClass(pool.FindMessageTypeByName(name))
    message = json_format.ParseDict(value, message_class())
    context = SerializationContext(topic, MessageField.VALUE)
    theirs = ProtobufSerializer(message_class, registry)(message, context)
    cli("topic", "create", topic, "--partitions", "1")
    producer.produce(topic, theirs)
    assert producer.flush(60) == 0
    shown = cli("consume", topic, "--decode", "value", "--count", "1", "--registry", url)
    assert json.loads(shown) == value, (topic, shown)

    cli("produce", topic, "--value-subject", topic + "-value", "--value-message", name, "--registry", url, stdin=json.dumps(value))
    consumer.assign([TopicPartition(topic, 0, 1)])
    ours = consumer.poll(60).value()
    assert ours == theirs, (topic, ours.hex(), theirs.hex())
    assert ProtobufDeserializer(message_class, {}, registry)(ours, context) == message, topic


for name, value in VALUES.items():
    exchange(name, name, value)

registry.register_schema("text-first-value", Schema(TEXT, "PROTOBUF"))
exchange("text-first", "shop.Event.Paid", VALUES["shop.Event.Paid"])
consumer.close()
