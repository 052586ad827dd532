package protobuf

// Confluent's registry stores files that protoc rejects. The functions here get them through protocompile.

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/protoutil"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// separateEnumValues renames the enum values whose names are taken, until restore is called. For protoc, a value belongs to the scope
// around its enum; for Java, it belongs to the enum.
func (n *namespace) separateEnumValues() (restore func()) {
	renamed := map[*descriptorpb.EnumValueDescriptorProto]*string{}
	for name, enum := range n.enums {
		for _, value := range enum.Value {
			if full := name.Parent().Append(protoreflect.Name(value.GetName())); n.own[full] == undeclared {
				n.own[full] = otherSymbol
				continue
			}
			renamed[value] = value.Name
			value.Name = new(enum.GetName() + "." + value.GetName())
		}
	}
	return func() {
		for value, name := range renamed {
			value.Name = name
		}
	}
}

// isLinked reports whether all fields have their types, although the linker has reported errors.
func isLinked(file linker.Result) bool {
	linked := true
	_ = walk.Descriptors(file, func(d protoreflect.Descriptor) error { // fails only if this function does
		if f, ok := d.(protoreflect.FieldDescriptor); ok {
			linked = linked && protoutil.ProtoFromFieldDescriptor(f).Type != nil && f.ContainingMessage() != nil
		}
		return nil
	})
	return linked
}

// checkCodec rejects the messages and enums for which dynamicpb would panic.
func checkCodec(d protoreflect.Descriptor) error {
	switch d := d.(type) {
	case protoreflect.FieldDescriptor:
		if e := d.Enum(); e != nil && e.Values().Len() == 0 {
			return fmt.Errorf("enum %s has no values", e.FullName())
		}
	case protoreflect.MessageDescriptor:
		if len(index(all(d.Fields()), protoreflect.FieldDescriptor.Number)) < d.Fields().Len() {
			return fmt.Errorf("message %s uses a field number twice", d.FullName())
		}
	}
	return nil
}

func optionsOf(element proto.Message) protoreflect.Message {
	m := element.ProtoReflect()
	return m.Get(m.Descriptor().Fields().ByName("options")).Message()
}

func uninterpreted(options protoreflect.Message) []*descriptorpb.UninterpretedOption {
	return options.Interface().(interface {
		GetUninterpretedOption() []*descriptorpb.UninterpretedOption
	}).GetUninterpretedOption()
}

// normalizeUnresolvedOptions gives the message values of unresolved options one spelling. It needs the file's AST.
func normalizeUnresolvedOptions(file linker.Result) error {
	return eachElement(file.FileDescriptorProto(), func(_ protoreflect.FullName, element proto.Message) error {
		for _, option := range uninterpreted(optionsOf(element)) {
			if fields, ok := file.OptionNode(option).GetValue().Value().([]*ast.MessageFieldNode); ok {
				option.AggregateValue = new(literalFields(fields))
			}
		}
		return nil
	})
}

func literalFields(fields []*ast.MessageFieldNode) string {
	texts := make([]string, len(fields))
	for i, f := range fields {
		texts[i] = strings.Replace(f.Name.Value(), "[.", "[", 1) + ": " + literal(f.Val.Value()) // see qualifyLiterals
	}
	return strings.Join(texts, ", ")
}

func literal(value any) string {
	switch v := value.(type) {
	case string:
		return quote(v)
	case float64:
		return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(v, 'g', -1, 64), "+"))
	case []*ast.MessageFieldNode:
		return "{" + literalFields(v) + "}"
	case []ast.ValueNode:
		texts := make([]string, len(v))
		for i, item := range v {
			texts[i] = literal(item.Value())
		}
		return "[" + strings.Join(texts, ", ") + "]"
	}
	return fmt.Sprint(value)
}

// unresolvedOption returns "name = value".
func unresolvedOption(o *descriptorpb.UninterpretedOption) string {
	parts := make([]string, len(o.Name))
	for i, part := range o.Name {
		if parts[i] = part.GetNamePart(); part.GetIsExtension() {
			parts[i] = "(" + parts[i] + ")"
		}
	}
	value := quote(string(o.StringValue))
	switch {
	case o.IdentifierValue != nil:
		value = *o.IdentifierValue
	case o.PositiveIntValue != nil:
		value = literal(*o.PositiveIntValue)
	case o.NegativeIntValue != nil:
		value = literal(*o.NegativeIntValue)
	case o.DoubleValue != nil:
		value = literal(*o.DoubleValue)
	case o.AggregateValue != nil:
		value = "{" + *o.AggregateValue + "}"
	}
	return strings.Join(parts, ".") + " = " + value
}

// dropUnresolved removes the options and imports that would keep a client from building the descriptor.
func (l *loader) dropUnresolved(file *descriptorpb.FileDescriptorProto) error {
	positions := map[string]int32{}
	declared := file.Dependency
	file.Dependency = nil
	for _, path := range declared {
		if _, repeated := positions[path]; !repeated && l.symbols.files[path] != nil {
			positions[path] = int32(len(file.Dependency))
			file.Dependency = append(file.Dependency, path)
		}
	}
	renumber := func(indexes []int32) (kept []int32) {
		for _, i := range indexes {
			if position, ok := positions[declared[i]]; ok {
				kept = append(kept, position)
			}
		}
		return kept
	}
	file.PublicDependency = renumber(file.PublicDependency)
	file.WeakDependency = renumber(file.WeakDependency)
	return eachElement(file, func(_ protoreflect.FullName, element proto.Message) error {
		if options := optionsOf(element); len(uninterpreted(options)) > 0 {
			options.Clear(options.Descriptor().Fields().ByName("uninterpreted_option"))
		}
		return nil
	})
}
