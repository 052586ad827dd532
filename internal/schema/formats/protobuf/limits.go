package protobuf

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// protocompile searches a declaration's lists linearly: its fields for each oneof, an enum's values for each default, and the
// extension ranges for each extension.
const (
	maxListLength      = 10_000
	maxExtensionRanges = 100
)

const (
	// maxSteps bounds the resolution of names in a schema and its imports. A step is one byte of a name that is looked up.
	maxSteps    = 1 << 30
	lookupSteps = 64

	// All qualified names may have baseNameBytes, plus nameBytesPerByte for each byte of text.
	baseNameBytes    = 2 << 20
	nameBytesPerByte = 8
)

// abort is the panic that ends a parse, also from within protocompile. Parse recovers it.
type abort struct{ err error }

// spend aborts the parse if it is too expensive, or if its caller has gone.
func (l *loader) spend(steps int) {
	if l.steps += lookupSteps + steps; l.steps > maxSteps {
		panic(abort{limit.Errorf("resolving its names and options needs more than %d steps", maxSteps)})
	}
	if err := l.ctx.Err(); err != nil {
		panic(abort{err})
	}
}

// countName bounds the memory of qualified names, which a long package name makes far larger than the text.
func (l *loader) countName(name protoreflect.FullName) error {
	if l.nameBytesLeft -= len(name); l.nameBytesLeft < 0 && !l.Stored {
		return limit.Errorf("its qualified names are more than %d times as long as its text", nameBytesPerByte)
	}
	return nil
}

// maxTokens bounds the syntax tree of a new schema, which takes some hundred bytes for each token.
const maxTokens = 250_000

func (l *loader) checkTokens(tokens int) error {
	if tokens > maxTokens && !l.Stored {
		return limit.Errorf("more than %d tokens, counting qualified names", maxTokens)
	}
	return nil
}

// countMessages returns how many messages the decoding of data allocates. Each takes two bytes to encode, and as much memory as a token.
func countMessages(data []byte, typ protoreflect.MessageDescriptor, levelsLeft int) int {
	count := 1
	for len(data) > 0 && levelsLeft > 0 {
		number, wireType, size := protowire.ConsumeField(data)
		if size < 0 {
			break // the decoder reports it
		}
		if f := typ.Fields().ByNumber(number); f != nil && f.Message() != nil && wireType == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(data)
			nested, _ := protowire.ConsumeBytes(data[tagSize:])
			count += countMessages(nested, f.Message(), levelsLeft-1)
		}
		data = data[size:]
	}
	return count
}

// spendOnLiteral charges for an option's message value in advance, because protocompile cannot be interrupted within one. For each member,
// it searches a list of fields or enum values, and copies the member's path.
func (l *loader) spendOnLiteral(text string) {
	const copiedBytesPerStep = 16
	_, tokens := measure(text)
	l.spend(tokens * (l.longestList + len(text)/copiedBytesPerStep))
}

func isWordByte(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// measure returns the deepest level of brackets, and the number of tokens. A string or comment is one token.
func measure(text string) (deepest, tokens int) {
	for i, level := 0, 0; i < len(text); i++ {
		if text[i] > ' ' && (i == 0 || !isWordByte(text[i]) || !isWordByte(text[i-1])) {
			tokens++
		}
		switch c := text[i]; c {
		case '{', '[', '<':
			level++
			deepest = max(deepest, level)
		case '}', ']', '>':
			level = max(level-1, 0)
		case '"', '\'':
			for i++; i < len(text) && text[i] != c; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '/':
			rest := text[i+1:]
			if strings.HasPrefix(rest, "/") {
				_, rest, _ = strings.Cut(rest, "\n")
			} else if strings.HasPrefix(rest, "*") {
				_, rest, _ = strings.Cut(rest[1:], "*/")
			}
			i = len(text) - len(rest) - 1
		}
	}
	return deepest, tokens
}

// checkLimits bounds the qualified names, lists and nesting of an unlinked descriptor. nameBytes is the length of its scope's name.
func (l *loader) checkLimits(element protoreflect.Message, nameBytes, levelsLeft int) (err error) {
	switch e := element.Interface().(type) {
	case *descriptorpb.FileDescriptorProto:
		nameBytes = len(e.GetPackage())
	case *descriptorpb.UninterpretedOption:
		levelsLeft -= len(e.Name) - 1
	case *descriptorpb.DescriptorProto:
		if !l.Stored && len(e.ExtensionRange) > maxExtensionRanges {
			return limit.Errorf("message %.100s has more than %d extension ranges", e.GetName(), maxExtensionRanges)
		}
		levelsLeft--
		nameBytes += 1 + len(e.GetName())
	case interface{ GetName() string }:
		nameBytes += 1 + len(e.GetName())
	}
	if nameBytes > limit.NameBytes {
		return limit.Errorf("a qualified name has more than %d bytes", limit.NameBytes)
	}
	if levelsLeft < 0 {
		return limit.Errorf("too many levels of nesting")
	}
	element.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil || f.IsMap():
		case f.IsList() && !l.Stored && v.List().Len() > maxListLength:
			err = limit.Errorf("more than %d declarations of one kind (%s) in a file, message or enum", maxListLength, f.Name())
		case f.IsList():
			for i := 0; i < v.List().Len() && err == nil; i++ {
				err = l.checkLimits(v.List().Get(i).Message(), nameBytes, levelsLeft)
			}
		default:
			err = l.checkLimits(v.Message(), nameBytes, levelsLeft)
		}
		return err == nil
	})
	return err
}
