// Package protobuf parses, prints and compares Protobuf schemas, given as .proto text or as a base64 FileDescriptorProto. Imports
// resolve to the schema's references and to the files in builtin.go, never to the file system. Read link.go first; print.go defines a
// schema's identity and compare.go its compatibility rules.
package protobuf

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/proto"
)

// rootPath is the file name of the schema itself in its serialized form.
const rootPath = "default"

// Schema is an immutable, linked Protobuf file.
type Schema struct {
	file                                      linker.Result
	symbols                                   *symbols
	explicit                                  mapEntries // those that the schema declares as messages; see indexes.go
	codecErr                                  error
	canonical, folded, normalized, serialized string
}

// Options control Parse.
type Options struct {
	MaxDepth int
	Lenient  bool // accept what Confluent's registry accepts and protoc does not, such as unknown options
	Stored   bool // lift the limits on tokens, lists and the size of all names
}

// Parse parses text until ctx ends. imports maps import paths to texts, which are always parsed leniently.
func Parse(ctx context.Context, text string, imports map[string]string, o Options) (s *Schema, err error) {
	defer func() { // protocompile's own driver guards its phases in the same way
		switch cause := recover().(type) {
		case nil:
		case abort:
			err = cause.err
		default:
			err = fmt.Errorf("cannot link the schema: %v", cause)
		}
	}()
	l := loader{
		Options: o, ctx: ctx, sources: imports, symbols: newSymbols(), started: map[string]bool{}, publicImports: map[string][]string{},
		nameBytesLeft: baseNameBytes,
	}
	file, err := l.compile(rootPath, text, !o.Lenient)
	if err != nil {
		return nil, err
	}
	s = &Schema{file: file, symbols: l.symbols, explicit: l.explicit, codecErr: l.codecErr}
	descriptor := file.FileDescriptorProto()
	if s.canonical, err = l.print(file, descriptor, style{explicit: s.explicit}); err != nil {
		return nil, err
	}
	if s.folded = s.canonical; len(s.explicit) > 0 {
		if s.folded, err = l.print(file, descriptor, style{}); err != nil {
			return nil, err
		}
	}
	_, tokens := measure(s.canonical) // once it is stored, this text is parsed without limits

	l.nameBytesLeft -= nameBytesPerByte * max(0, len(text)-len(s.canonical)) // comments are not stored
	if err := cmp.Or(l.checkTokens(tokens), l.countName("")); err != nil {
		return nil, err
	}
	if s.normalized, err = l.print(file, descriptor, style{sorted: true}); err != nil {
		return nil, err
	}
	if o.Lenient {
		if err := l.dropUnresolved(descriptor); err != nil {
			return nil, err
		}
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(descriptor)
	if err != nil {
		return nil, err
	}
	s.serialized = base64.StdEncoding.EncodeToString(data)
	return s, nil
}

// Canonical is .proto text without comments, with fully qualified type names and options sorted by number. It has the schema's
// message indexes, so it keeps the explicit map entries that affect them. The others become map fields, which protoc accepts.
func (s *Schema) Canonical() string { return s.canonical }

// Normalized is Canonical with imports, fields and reservations sorted, and with map fields only, as in Confluent's registry.
func (s *Schema) Normalized() string { return s.normalized }

// Identity returns Canonical and Normalized with map fields only, so a file has one identity as text and as a descriptor.
func (s *Schema) Identity() (canonical, normalized string) { return s.folded, s.normalized }

// Serialized is the base64 FileDescriptorProto.
func (s *Schema) Serialized() string { return s.serialized }

// Name is the full name of the first message, or empty.
func (s *Schema) Name() string {
	if s.file.Messages().Len() == 0 {
		return ""
	}
	return string(s.file.Messages().Get(0).FullName())
}

// Prepare reports whether values can be converted.
func (s *Schema) Prepare() error { return s.codecErr }

// Fields returns the names of the fields that the outermost messages have outside a oneof.
func (s *Schema) Fields() (names []string) {
	for _, m := range all(s.file.Messages()) {
		for _, f := range all(m.Fields()) {
			if declaredOneof(f) == nil {
				names = append(names, string(f.Name()))
			}
		}
	}
	return names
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
