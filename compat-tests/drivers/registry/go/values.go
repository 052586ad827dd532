package main

import (
	"encoding/json"
	"reflect"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// avroTypes are the Go types of the Avro schemas that a generic value does not fit.
var avroTypes = map[string]any{
	"int": 0, "long": int64(0), "float": float32(0), "array": []string{}, "map": map[string]string{}, "union": new(string), "enum": "",
}

// nativeValue returns a pointer to the request's value.
func (r *request) nativeValue() (any, error) {
	var value any
	if err := json.Unmarshal(r.Value, &value); err != nil {
		return nil, err
	}
	switch zero := avroTypes[r.Type]; {
	case r.Format != "AVRO":
	case r.Type == "bytes":
		return new([]byte(value.(string))), nil
	case r.Type == "fixed":
		return new([5]byte([]byte(value.(string)))), nil
	case zero != nil:
		typed := reflect.New(reflect.TypeOf(zero)).Interface()
		return typed, json.Unmarshal(r.Value, typed)
	}
	return &value, nil
}

// target returns a pointer to decode into.
func (r *request) target() any {
	value, _ := r.nativeValue() // encoding has reported the error
	return reflect.New(reflect.TypeOf(value).Elem()).Interface()
}

// plain converts a decoded value for JSON.
func plain(value any) any {
	switch v := value.(type) {
	case *[]byte:
		return string(*v)
	case *[5]byte:
		return string(v[:])
	case proto.Message:
		text, _ := protojson.Marshal(v) // the messages have only strings
		return json.RawMessage(text)
	}
	return value
}

func (r *request) emptyMessage() (*dynamicpb.Message, error) {
	var file descriptorpb.FileDescriptorProto
	if err := proto.Unmarshal(r.Descriptor, &file); err != nil {
		return nil, err
	}
	files, err := protodesc.NewFiles(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{&file}})
	if err != nil {
		return nil, err
	}
	descriptor, err := files.FindDescriptorByName(protoreflect.FullName(r.Message))
	if err != nil {
		return nil, err
	}
	return dynamicpb.NewMessage(descriptor.(protoreflect.MessageDescriptor)), nil
}

func (r *request) message() (*dynamicpb.Message, error) {
	m, err := r.emptyMessage()
	if err != nil {
		return nil, err
	}
	return m, protojson.Unmarshal(r.Value, m)
}
