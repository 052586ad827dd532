"""Drives the schema registry clients for Python. README.md has the protocol."""
import base64
import importlib.metadata
import json
import sys


class Confluent:
    package = "confluent-kafka"

    def __init__(self, request):
        from confluent_kafka.schema_registry import SchemaRegistryClient
        from confluent_kafka.serialization import MessageField, SerializationContext

        self.request = request
        self.client = SchemaRegistryClient({"url": request["url"]})
        self.context = SerializationContext(request["topic"], MessageField.VALUE)

    def message_class(self):
        from google.protobuf import descriptor_pool, message_factory

        pool = descriptor_pool.DescriptorPool()
        pool.AddSerializedFile(base64.b64decode(self.request["descriptor"]))
        return message_factory.GetMessageClass(pool.FindMessageTypeByName(self.request["message"]))

    def encode(self, value):
        from confluent_kafka.schema_registry import avro, json_schema, protobuf

        if self.request["format"] == "AVRO":
            return avro.AvroSerializer(self.client, self.request["schema"])(value, self.context)
        if self.request["format"] == "JSON":
            return json_schema.JSONSerializer(self.request["schema"], self.client)(value, self.context)
        message = self.message_class()
        return protobuf.ProtobufSerializer(message, self.client)(message(**value), self.context)

    def decode(self, data):
        from confluent_kafka.schema_registry import avro, json_schema, protobuf
        from google.protobuf import json_format

        if self.request["format"] == "AVRO":
            return avro.AvroDeserializer(self.client)(data, self.context)
        if self.request["format"] == "JSON":
            return json_schema.JSONDeserializer(None, schema_registry_client=self.client)(data, self.context)
        return json_format.MessageToDict(protobuf.ProtobufDeserializer(self.message_class(), {}, self.client)(data, self.context))


class ConfluentLegacy:
    """The serializer of AvroProducer and AvroConsumer."""

    package = "confluent-kafka"

    def __init__(self, request):
        from confluent_kafka import avro

        self.topic = request["topic"]
        self.schema = avro.loads(request["schema"])
        self.serializer = avro.MessageSerializer(avro.CachedSchemaRegistryClient({"url": request["url"]}))

    def encode(self, value):
        return self.serializer.encode_record_with_schema(self.topic, self.schema, value)

    def decode(self, data):
        return self.serializer.decode_message(data)


class SchemaRegistryClient:
    package = "python-schema-registry-client"

    def __init__(self, request):
        from schema_registry import client, serializers

        is_avro = request["format"] == "AVRO"
        registry = client.SchemaRegistryClient(request["url"])
        registry.update_compatibility("BACKWARD")  # the default, through this library's PUT /config/
        self.subject = request["topic"] + "-value"
        self.schema = (client.schema.AvroSchema if is_avro else client.schema.JsonSchema)(request["schema"])
        self.serializer = (serializers.AvroMessageSerializer if is_avro else serializers.JsonMessageSerializer)(registry)

    def encode(self, value):
        return self.serializer.encode_record_with_schema(self.subject, self.schema, value)

    def decode(self, data):
        return self.serializer.decode_message(data)


def serve(library, request):
    is_binary = request["type"] in ("bytes", "fixed")
    try:
        if "data" in request:
            value = library(request).decode(base64.b64decode(request["data"]))
            return {"value": value.decode() if is_binary else value}
        data = library(request).encode(request["value"].encode() if is_binary else request["value"])
        return {"data": base64.b64encode(data).decode()}
    except Exception as e:
        return {"error": repr(e)}


chosen = {"confluent-kafka-python": Confluent, "confluent-kafka-python-avro": ConfluentLegacy, "python-schema-registry-client": SchemaRegistryClient}[sys.argv[1]]
json.dump({"version": importlib.metadata.version(chosen.package), "results": [serve(chosen, r) for r in json.load(sys.stdin)]}, sys.stdout)
