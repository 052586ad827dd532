// Package protobuf parses, prints and compares Protobuf schemas, given as .proto text or as a base64 FileDescriptorProto. Imports
// resolve to the schema's references and to the files in builtin.go, never to the file system. Read link.go first; print.go defines a
// schema's identity and compare.go its compatibility rules.
package protobuf

import (
	"encoding/base64"
	"fmt"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
)

// rootPath is the file name of the schema itself in its serialized form.
const rootPath = "default"

// Schema is an immutable, linked Protobuf file.
type Schema struct {
	file                              linker.File
	canonical, normalized, serialized string
}

// Parse parses text. imports maps import paths to texts. A stored schema may have options that do not resolve.
func Parse(text string, imports map[string]string, maxDepth int, stored bool) (s *Schema, err error) {
	defer func() { // protocompile's own driver guards its phases in the same way
		if cause := recover(); cause != nil {
			err = fmt.Errorf("cannot link the schema: %v", cause)
		}
	}()
	l := loader{sources: imports, maxDepth: maxDepth, stored: stored, files: map[string]linker.File{}}
	s = &Schema{}
	if s.file, err = l.compile(rootPath, text, !stored); err != nil {
		return nil, err
	}
	descriptor := protoutil.ProtoFromFileDescriptor(s.file)
	if s.canonical, err = printFile(s.file, descriptor.GetEdition(), false); err != nil {
		return nil, err
	}
	if s.normalized, err = printFile(s.file, descriptor.GetEdition(), true); err != nil {
		return nil, err
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(descriptor)
	if err != nil {
		return nil, err
	}
	s.serialized = base64.StdEncoding.EncodeToString(data)
	return s, nil
}

// Canonical is .proto text without comments, with fully qualified type names and options sorted by number.
func (s *Schema) Canonical() string { return s.canonical }

// Normalized is Canonical with imports, fields and reservations sorted.
func (s *Schema) Normalized() string { return s.normalized }

// Serialized is the base64 FileDescriptorProto.
func (s *Schema) Serialized() string { return s.serialized }

// Name is the full name of the first message, or empty.
func (s *Schema) Name() string {
	if s.file.Messages().Len() == 0 {
		return ""
	}
	return string(s.file.Messages().Get(0).FullName())
}

// all copies one of protoreflect's lists.
func all[T any](list interface {
	Len() int
	Get(int) T
}) []T {
	items := make([]T, list.Len())
	for i := range items {
		items[i] = list.Get(i)
	}
	return items
}
