package protobuf

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streambus/streambus/registry/internal/formats/limit"
)

// protocompile searches a declaration's lists linearly: its fields for each oneof, an enum's values for each default, and the
// extension ranges for each extension.
const (
	maxListLength      = 10_000
	maxExtensionRanges = 100
)

// nesting returns the deepest level of brackets outside strings and comments.
func nesting(text string) (deepest int) {
	for i, level := 0, 0; i < len(text); i++ {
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
	return deepest
}

// checkLimits bounds the qualified names, lists and nesting of an unlinked descriptor. nameBytes is the length of its scope's name.
func (l *loader) checkLimits(element protoreflect.Message, nameBytes, levelsLeft int) (err error) {
	switch e := element.Interface().(type) {
	case *descriptorpb.FileDescriptorProto:
		nameBytes = len(e.GetPackage())
	case *descriptorpb.UninterpretedOption:
		levelsLeft -= len(e.Name) - 1
	case *descriptorpb.DescriptorProto:
		if !l.stored && len(e.ExtensionRange) > maxExtensionRanges {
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
		case f.IsList() && !l.stored && v.List().Len() > maxListLength:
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
