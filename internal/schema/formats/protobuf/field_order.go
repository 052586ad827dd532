package protobuf

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// The fields of google.protobuf.Any.
const (
	anyTypeURL protowire.Number = 1
	anyValue   protowire.Number = 2
)

// wireField is an encoded field, including its tag.
type wireField struct {
	number protowire.Number
	data   []byte
}

// sortFields orders the fields of a marshaled message by number, in place and at every level. It returns the size of the message, which
// ends with data or before the end tag of its group.
//
// A key's bytes select its partition and identify it for compaction, so they must be those that other serializers write. Java and Python
// write fields by number. Go's library has no option for that: it writes extensions first and the members of oneofs last.
func (s *symbols) sortFields(d protoreflect.MessageDescriptor, data []byte) (size int) {
	var fields []wireField
	var packed protoreflect.MessageDescriptor // the type in an Any
	for size < len(data) {
		number, wireType, tagSize := protowire.ConsumeTag(data[size:])
		if wireType == protowire.EndGroupType {
			break
		}
		value := data[size+tagSize:]
		inner := s.messageOfField(d, number)
		var valueSize int
		switch wireType {
		case protowire.StartGroupType:
			valueSize = s.sortFields(inner, value) + tagSize // the end tag is as long as the start tag
		case protowire.BytesType:
			value, valueSize = protowire.ConsumeBytes(value)
			switch {
			case inner != nil:
				s.sortFields(inner, value)
			case number == anyTypeURL && d.FullName() == "google.protobuf.Any":
				if t, err := s.FindMessageByURL(string(value)); err == nil {
					packed = t.Descriptor()
				}
			case number == anyValue && packed != nil:
				s.sortFields(packed, value)
			}
		default:
			valueSize = protowire.ConsumeFieldValue(number, wireType, value)
		}
		fields = append(fields, wireField{number, data[size : size+tagSize+valueSize]})
		size += tagSize + valueSize
	}
	byNumber := func(a, b wireField) int { return cmp.Compare(a.number, b.number) }
	if !slices.IsSortedFunc(fields, byNumber) {
		slices.SortStableFunc(fields, byNumber) // lists and maps keep their order
		sorted := make([]byte, 0, size)
		for _, f := range fields {
			sorted = append(sorted, f.data...)
		}
		copy(data, sorted)
	}
	return size
}

// messageOfField returns the message type of a field or an extension, or nil.
func (s *symbols) messageOfField(d protoreflect.MessageDescriptor, number protowire.Number) protoreflect.MessageDescriptor {
	if f := d.Fields().ByNumber(number); f != nil {
		return f.Message()
	}
	if x := s.extensions[extensionKey{d.FullName(), number}]; x != nil {
		return x.TypeDescriptor().Message()
	}
	return nil
}
