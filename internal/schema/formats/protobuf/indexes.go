package protobuf

// A value starts with its message indexes, as zigzag varints: their count, the position of a message in the file, and the positions of
// the messages nested in it. A single zero stands for the first message.
//
// As in Confluent's ProtobufSchema, a position counts the messages that the registered schema declares. A map field declares none in
// .proto text. A descriptor declares an entry message for it, and so does text that was printed from one (`option map_entry = true`).
// The two forms of one file therefore number differently wherever a map entry precedes another nested message.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// maxIndexes exceeds the nesting that Protobuf allows.
const maxIndexes = 100

var errMessageIndex = errors.New("the value's message index is not in the schema")

// position is that of a message in its parent's descriptor. Printing and parsing a file keeps it, whereas two map entries may swap names.
type position struct {
	parent protoreflect.FullName
	index  int
}

// mapEntries is a set of a file's map entries.
type mapEntries map[position]bool

func (e mapEntries) has(m protoreflect.MessageDescriptor) bool {
	return m.IsMapEntry() && e[position{m.Parent().FullName(), m.Index()}]
}

// leadingMapEntries returns the map entries that precede another kind of message, and so can affect an index.
func leadingMapEntries(file *descriptorpb.FileDescriptorProto) mapEntries {
	entries := mapEntries{}
	var visit func(protoreflect.FullName, []*descriptorpb.DescriptorProto)
	visit = func(parent protoreflect.FullName, messages []*descriptorpb.DescriptorProto) {
		leading := false
		for i, m := range slices.Backward(messages) {
			if !m.GetOptions().GetMapEntry() {
				leading = true
				visit(parent.Append(protoreflect.Name(m.GetName())), m.NestedType)
			} else if leading {
				entries[position{parent, i}] = true
			}
		}
	}
	visit(protoreflect.FullName(file.GetPackage()), file.MessageType)
	return entries
}

// IndexesDependOnForm reports whether the file has other message indexes as a descriptor than as text with map fields.
func (s *Schema) IndexesDependOnForm() bool {
	return len(leadingMapEntries(s.file.FileDescriptorProto())) > 0
}

// counted returns the messages of a scope that take up an index, including the map entries for which countsEntry is true.
func counted(s scope, countsEntry func(protoreflect.MessageDescriptor) bool) []protoreflect.MessageDescriptor {
	return slices.DeleteFunc(all(s.Messages()), func(m protoreflect.MessageDescriptor) bool { return m.IsMapEntry() && !countsEntry(m) })
}

func allEntries(protoreflect.MessageDescriptor) bool { return true }

func noEntries(protoreflect.MessageDescriptor) bool { return false }

// Indexes returns the encoded message indexes of a message. The name may omit the package.
func (s *Schema) Indexes(message string) ([]byte, error) {
	name := protoreflect.FullName(message)
	m, ok := s.file.FindDescriptorByName(name).(protoreflect.MessageDescriptor)
	if !ok {
		m, ok = s.file.FindDescriptorByName(s.file.Package() + "." + name).(protoreflect.MessageDescriptor)
	}
	if !ok || m.IsMapEntry() {
		return nil, fmt.Errorf("the schema has no message %q", name)
	}
	var indexes []int
	for ; ok; m, ok = m.Parent().(protoreflect.MessageDescriptor) {
		indexes = append(indexes, slices.Index(counted(m.Parent().(scope), s.explicit.has), m))
	}
	if slices.Equal(indexes, []int{0}) {
		return []byte{0}, nil
	}
	b := binary.AppendVarint(nil, int64(len(indexes)))
	for _, i := range slices.Backward(indexes) {
		b = binary.AppendVarint(b, int64(i))
	}
	return b, nil
}

// CutIndexes splits a value after its message indexes. Both results are nil if the indexes are malformed.
func CutIndexes(data []byte) (indexes, message []byte) {
	count, end := binary.Varint(data)
	if end <= 0 || count < 0 || count > maxIndexes {
		return nil, nil
	}
	for range count {
		_, size := binary.Varint(data[end:])
		if size <= 0 {
			return nil, nil
		}
		end += size
	}
	return data[:end], data[end:]
}

// Message returns the message type that the indexes at the start of data select, and the bytes after them.
//
// Indexes that select nothing, or a map entry, were counted in the file's other form. Confluent's Go and JavaScript serializers write
// such indexes, and so does any that registered a descriptor before the registry kept map entries.
func (s *Schema) Message(data []byte) (protoreflect.MessageDescriptor, []byte, error) {
	if s.codecErr != nil {
		return nil, nil, s.codecErr
	}
	indexes, rest := CutIndexes(data)
	if indexes == nil {
		return nil, nil, errMessageIndex
	}
	for _, countsEntry := range []func(protoreflect.MessageDescriptor) bool{s.explicit.has, allEntries, noEntries} {
		if m := s.messageAt(indexes, countsEntry); m != nil {
			return m, rest, nil
		}
	}
	return nil, nil, errMessageIndex
}

// messageAt returns the message that well-formed indexes select, or nil.
func (s *Schema) messageAt(indexes []byte, countsEntry func(protoreflect.MessageDescriptor) bool) (m protoreflect.MessageDescriptor) {
	if count, size := binary.Varint(indexes); count > 0 { // otherwise the zero is also the only index
		indexes = indexes[size:]
	}
	for parent := scope(s.file); len(indexes) > 0; parent = m {
		i, size := binary.Varint(indexes)
		indexes = indexes[size:]
		messages := counted(parent, countsEntry)
		if i < 0 || i >= int64(len(messages)) || messages[i].IsMapEntry() {
			return nil
		}
		m = messages[i]
	}
	return m
}
