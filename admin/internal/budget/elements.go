package budget

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// An element of two bytes becomes a struct or a map when it is decoded, so the size of a message is a poor estimate of the memory that it
// needs. Elements are therefore counted first, without allocating. Malformed input is left for the decoder to report.
const (
	// MaxElements allows 1,000 records with 50 headers each.
	MaxElements = 200_000
	// elementBytes estimates the memory of a decoded element.
	elementBytes = 192
	// decodeCopies counts a message as it was read, in the decoder's buffer, decoded, and in a Kafka request.
	decodeCopies = 4
	// MaxDepth is the nesting at which both decoders reject a message.
	MaxDepth = 10_000
)

// Limits on the fields of a request, except for the keys, values and headers of records.
const (
	MaxListLength  = 10_000
	MaxStringBytes = 32_767    // as in the Kafka protocol
	MaxTextBytes   = 512 << 10 // of all strings together
	MaxTopicBytes  = 249
)

// JSONElements counts the members of objects and arrays down to maxDepth. An empty object or array counts as having one.
func JSONElements(data []byte, maxDepth int) int {
	var count, depth int
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			for i++; i < len(data) && data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
		case '}', ']':
			depth--
		case '{', '[':
			depth++
			fallthrough
		case ',':
			if depth <= maxDepth {
				count++
			}
		}
	}
	return count
}

// ProtoElements counts the fields of an encoded message and of the messages in it, down to maxDepth. It stops once it exceeds MaxElements.
func ProtoElements(data []byte, message protoreflect.MessageDescriptor, maxDepth int) int {
	count := 0
	fields := message.Fields()
	for len(data) > 0 && count <= MaxElements && maxDepth > 0 {
		number, wireType, tagSize := protowire.ConsumeTag(data)
		if tagSize < 0 {
			break
		}
		data = data[tagSize:]
		size := protowire.ConsumeFieldValue(number, wireType, data)
		if size < 0 {
			break
		}
		count++
		if wireType == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(data)
			switch f := fields.ByNumber(number); {
			case f == nil || f.Kind() == protoreflect.BytesKind || f.Kind() == protoreflect.StringKind:
			case f.Message() != nil:
				count += ProtoElements(value, f.Message(), maxDepth-1)
			default: // packed numbers, of at least one byte each
				count += len(value)
			}
		}
		data = data[size:]
	}
	return count
}
