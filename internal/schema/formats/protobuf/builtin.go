package protobuf

import (
	_ "embed"
	"strings"
	"sync"

	_ "github.com/bufbuild/protocompile" // registers google/protobuf/*
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// googleTypeSet is a FileDescriptorSet of google/type/*.proto from github.com/googleapis/googleapis (Copyright Google LLC, Apache License
// 2.0), as compiled into google.golang.org/genproto of 2023-04-10. `protoc --descriptor_set_out` writes the same format. Embedding 5 KB
// spares programs that embed StreamBus a dependency on all of Google's APIs.
//
//go:embed google_type.binpb
var googleTypeSet []byte

// googleTypes has those files by path. They stay out of the global registry, where a program may have its own copies.
var googleTypes = sync.OnceValue(func() map[string]protoreflect.FileDescriptor {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(googleTypeSet, &set); err != nil {
		panic(err)
	}
	files := map[string]protoreflect.FileDescriptor{}
	for _, described := range set.File {
		file, err := protodesc.NewFile(described, protoregistry.GlobalFiles)
		if err != nil {
			panic(err)
		}
		files[file.Path()] = file
	}
	return files
})

// googleFile returns one of Google's files that serializers import without registering it, or nil.
func googleFile(path string) protoreflect.FileDescriptor {
	if strings.HasPrefix(path, "google/type/") {
		return googleTypes()[path]
	}
	if strings.HasPrefix(path, "google/protobuf/") {
		if file, err := protoregistry.GlobalFiles.FindFileByPath(path); err == nil {
			return file
		}
	}
	return nil
}

// builtInPaths maps the types and options that need no import to their files.
var builtInPaths = sync.OnceValue(func() map[protoreflect.FullName]string {
	google := newSymbols()
	for _, name := range strings.Fields("any api descriptor duration empty field_mask source_context struct timestamp type wrappers") {
		google.addFile(googleFile("google/protobuf/" + name + ".proto"))
	}
	for _, file := range googleTypes() {
		google.addFile(file)
	}
	paths := map[protoreflect.FullName]string{
		"confluent.type.Decimal": "confluent/type/decimal.proto",
		"confluent.type.Variant": "confluent/type/variant.proto",
	}
	for _, name := range strings.Fields("Meta Rule file_meta message_meta field_meta enum_meta enum_value_meta") {
		paths[protoreflect.FullName("confluent."+name)] = metaPath
	}
	for name := range google.byName {
		paths[name] = google.last(name).ParentFile().Path()
	}
	return paths
})

// The file and the field number of Confluent's options.
const (
	metaPath   = "confluent/meta.proto"
	metaNumber = 1088
)

// confluentFiles declares the other types that serializers do not register. Names and numbers match the descriptors in
// confluent-kafka-python (Apache License 2.0).
var confluentFiles = map[string]string{
	metaPath: `syntax = "proto3";
		package confluent;
		import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
		message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
	"confluent/type/decimal.proto": `syntax = "proto3";
		package confluent.type;
		message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
	"confluent/type/variant.proto": `syntax = "proto3";
		package confluent.type;
		message Variant { bytes metadata = 1; bytes value = 2; }`,
	"confluent/types/decimal.proto": `syntax = "proto3"; import public "confluent/type/decimal.proto";`,
}
