package protobuf

import (
	"bytes"
	"regexp"
	"strings"
	"unicode"

	"github.com/bufbuild/protocompile/parser"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// hyphenMask replaces a hyphen while protocompile reads the text.
const hyphenMask = "_0x2D_"

// lexeme matches a string, comment, number or qualified name. An unterminated one matches too, which keeps the search linear.
var lexeme = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|//.*|/\*(?s:.*?)(?:\*/|$)|\w[\w.-]*`)

// parseHyphenated parses a file whose only syntax errors are hyphens in package names. Java's libraries accept those, and Kafka Connect
// derives them from topic names.
func parseHyphenated(path, text string) (parser.Result, bool) {
	masked := lexeme.ReplaceAllStringFunc(text, func(word string) string {
		if word[0] == '_' || unicode.IsLetter(rune(word[0])) {
			return strings.ReplaceAll(word, "-", hyphenMask)
		}
		return word
	})
	if masked == text || strings.Contains(text, hyphenMask) {
		return nil, false
	}
	parsed, err := parseText(path, masked, false)
	if err != nil {
		return nil, false
	}
	unmaskPackages(parsed.FileDescriptorProto().ProtoReflect())
	data, err := proto.Marshal(parsed.FileDescriptorProto())
	return parsed, err == nil && !bytes.Contains(data, []byte(hyphenMask))
}

// unmaskPackages restores the hyphens in those fields of a descriptor that can name a package.
func unmaskPackages(element protoreflect.Message) {
	element.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch name := f.Name(); {
		case name == "package", name == "type_name", name == "extendee", name == "input_type", name == "output_type", name == "name_part":
			element.Set(f, protoreflect.ValueOfString(strings.ReplaceAll(v.String(), hyphenMask, "-")))
		case f.Message() == nil:
		case f.IsList():
			for _, item := range all(v.List()) {
				unmaskPackages(item.Message())
			}
		default:
			unmaskPackages(v.Message())
		}
		return true
	})
}
