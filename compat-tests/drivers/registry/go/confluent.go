package main

import (
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
)

func confluentEncode(r *request) ([]byte, error) {
	client, err := schemaregistry.NewClient(schemaregistry.NewConfig(r.URL))
	if err != nil {
		return nil, err
	}
	if r.Format == "PROTOBUF" {
		message, err := r.message()
		if err != nil {
			return nil, err
		}
		serializer, err := protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig())
		if err != nil {
			return nil, err
		}
		return serializer.Serialize(r.Topic, message)
	}
	// These serializers would derive a schema from the Go type.
	if _, err := client.Register(r.Topic+"-value", schemaregistry.SchemaInfo{Schema: r.Schema, SchemaType: r.Format}, false); err != nil {
		return nil, err
	}
	config := *serde.NewSerializerConfig()
	config.AutoRegisterSchemas = false
	config.UseLatestVersion = true
	var serializer serde.Serializer
	if r.Format == "AVRO" {
		serializer, err = avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config})
	} else {
		serializer, err = jsonschema.NewSerializer(client, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: config})
	}
	if err != nil {
		return nil, err
	}
	value, err := r.nativeValue()
	if err != nil {
		return nil, err
	}
	return serializer.Serialize(r.Topic, value)
}

func confluentDecode(r *request) (any, error) {
	client, err := schemaregistry.NewClient(schemaregistry.NewConfig(r.URL))
	if err != nil {
		return nil, err
	}
	var deserializer serde.Deserializer
	value := r.target()
	switch r.Format {
	case "AVRO":
		deserializer, err = avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig())
	case "JSON":
		deserializer, err = jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig())
	default:
		if value, err = r.emptyMessage(); err == nil {
			deserializer, err = protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())
		}
	}
	if err != nil {
		return nil, err
	}
	err = deserializer.DeserializeInto(r.Topic, r.Data, value)
	return plain(value), err
}
