"""Registers schemas and encodes values with confluent-kafka's serializers."""
import base64

import confluent_kafka
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

from protocol import serve, untag


def message_class(schema):
    """Returns the message Row of a file descriptor in text format."""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(text_format.Parse(schema, descriptor_pb2.FileDescriptorProto(name="row.proto", syntax="proto3")))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Row"))


class Serializers:
    def serialize(self, url, topic, kind, schema, value, id_in_header):
        client = SchemaRegistryClient({"url": url})
        client.set_compatibility(topic + "-value", "NONE")
        conf = {"schema.id.serializer": header_schema_id_serializer} if id_in_header else {}
        context = SerializationContext(topic, MessageField.VALUE, {})
        if kind == "avro":
            encoded = AvroSerializer(client, schema, conf=conf)(untag(value), context)
        elif kind == "json":
            encoded = JSONSerializer(schema, client, conf=conf)(value, context)
        else:
            row = message_class(schema)
            encoded = ProtobufSerializer(row, client, conf)(json_format.ParseDict(value, row()), context)
        headers = [{"key": k, "value": base64.b64encode(v).decode()} for k, v in context.headers.items()]
        return {"value": base64.b64encode(encoded).decode(), "headers": headers}


serve("serializers", confluent_kafka.__version__, Serializers())
