"""Round-trips each format, with a reference, through confluent-kafka's serializers. Usage: serializers.py URL"""
import json
import sys

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format


def client():
    """Returns a new client, so that nothing comes from a cache."""
    return SchemaRegistryClient({"url": sys.argv[1]})


def with_reference(kind, name, inner, outer):
    subject = f"python-{kind}-customer"
    client().register_schema(subject, Schema(json.dumps(inner), kind))
    return Schema(json.dumps(outer), kind, [SchemaReference(name, subject, 1)])


def round_trip(topic, value, serializer, deserializer):
    for conf in (
        {},
        {"auto.register.schemas": False},
        {"auto.register.schemas": False, "use.latest.version": True},
        {"normalize.schemas": True, "schema.id.serializer": header_schema_id_serializer},
    ):
        context = SerializationContext(topic, MessageField.VALUE, {})
        got = deserializer()(serializer(conf)(value, context), context)
        assert got == value, (topic, conf, got)
    assert client().get_versions(topic + "-value") == [1], topic
    assert len(client().get_latest_version(topic + "-value").schema.references) == 1, topic


# The deserializers reject values shorter than 6 bytes, even if the schema id is in a header.
order = {"customer": {"name": "Zoë Müller"}}

avro = with_reference(
    "AVRO",
    "shop.Customer",
    {"type": "record", "name": "Customer", "namespace": "shop", "fields": [{"name": "name", "type": "string"}]},
    {"type": "record", "name": "Order", "namespace": "shop", "fields": [{"name": "customer", "type": "shop.Customer"}]},
)
round_trip("avro", order, lambda conf: AvroSerializer(client(), avro, conf=conf), lambda: AvroDeserializer(client()))

schema = with_reference(
    "JSON",
    "customer.json",
    {"type": "object", "properties": {"name": {"type": "string"}}},
    {"type": "object", "title": "Order", "properties": {"customer": {"$ref": "customer.json"}}},
)
round_trip(
    "json", order, lambda conf: JSONSerializer(schema, client(), conf=conf), lambda: JSONDeserializer(None, schema_registry_client=client())
)

pool = descriptor_pool.Default()
for text in (
    """name: "shop/customer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Customer" field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }""",
    """name: "shop/order.proto" package: "shop" syntax: "proto3" dependency: "shop/customer.proto"
    message_type { name: "Unused" }
    message_type { name: "Order" field { name: "customer" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Customer" } }""",
):
    pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
Order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
round_trip("protobuf", Order(**order), lambda conf: ProtobufSerializer(Order, client(), conf), lambda: ProtobufDeserializer(Order, {}, client()))
