package protobuf

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// style selects one of a file's printed forms.
type style struct {
	sorted   bool
	explicit mapEntries // printed as messages, and their fields as repeated ones
}

type printer struct {
	style
	out        strings.Builder
	indent     int
	blank      bool // an empty line precedes the next one
	opened     bool // the last line opened a block
	syntax     protoreflect.Syntax
	resolver   optionResolver
	innerNames func() map[string]bool
	err        error
}

// print returns the text of a file, which need not be among the loader's symbols. descriptor supplies the edition and the imports.
func (l *loader) print(file protoreflect.FileDescriptor, descriptor *descriptorpb.FileDescriptorProto, form style) (string, error) {
	p := &printer{style: form, syntax: file.Syntax(), resolver: optionResolver{newSymbols(), l}}
	if l.symbols.files[file.Path()] == nil {
		p.resolver.addFile(file)
	}
	p.innerNames = sync.OnceValue(func() map[string]bool { return l.innerNames(file, descriptor.Dependency) })
	if p.syntax == protoreflect.Editions {
		p.linef("edition = %q;", strings.TrimPrefix(descriptor.GetEdition().String(), "EDITION_"))
	} else {
		p.linef("syntax = %q;", p.syntax)
	}
	if file.Package() != "" {
		p.linef("package %s;", file.Package())
	}
	p.blank = true
	imports := descriptor.Dependency
	public := index(descriptor.PublicDependency, func(i int32) string { return imports[i] })
	if p.sorted {
		imports = slices.Sorted(slices.Values(imports))
	}
	for _, path := range imports {
		if _, ok := public[path]; ok {
			p.linef("import public %s;", quote(path))
		} else {
			p.linef("import %s;", quote(path))
		}
	}
	p.blank = true
	p.optionStatements(file)
	p.declarations(file, nil)
	for _, service := range all(file.Services()) {
		p.service(service)
	}
	return p.out.String(), p.err
}

func (p *printer) linef(format string, args ...any) {
	p.resolver.loader.spend(0)
	if p.blank && !p.opened {
		p.out.WriteByte('\n')
	}
	p.blank = false
	p.opened = false
	p.out.WriteString(strings.Repeat("  ", p.indent))
	fmt.Fprintf(&p.out, format, args...)
	p.out.WriteByte('\n')
}

func (p *printer) openf(format string, args ...any) {
	p.blank = true
	p.linef("%s {", fmt.Sprintf(format, args...))
	p.opened = true
	p.indent++
}

func (p *printer) close() {
	p.indent--
	p.blank = false
	p.linef("}")
	p.blank = true
}

// scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
	Extensions() protoreflect.ExtensionDescriptors
}

// declarations prints the contents of a scope.
//
// Records identify their message by its index in the scope, so every message must keep its position. Map and group fields declare a
// message implicitly. Therefore the explicit messages that precede such a message are printed before its field.
func (p *printer) declarations(s scope, fields []protoreflect.FieldDescriptor) {
	extensions := all(s.Extensions())
	implicit := map[protoreflect.FullName]bool{}
	for _, f := range slices.Concat(fields, extensions) {
		if p.isMap(f) || p.isGroup(f) {
			implicit[f.Message().FullName()] = true
		}
	}
	pending := all(s.Messages())
	throughNextImplicit := func() {
		for len(pending) > 0 {
			m := pending[0]
			pending = pending[1:]
			if implicit[m.FullName()] {
				return
			}
			p.openf("message %s", m.Name())
			p.messageBody(m)
		}
	}
	messagesBefore := func(fields ...protoreflect.FieldDescriptor) {
		for _, f := range fields {
			if p.isMap(f) || p.isGroup(f) {
				throughNextImplicit()
			}
		}
	}
	printed := map[protoreflect.Name]bool{}
	for _, f := range p.ordered(fields) {
		if oneof := declaredOneof(f); oneof == nil {
			messagesBefore(f)
			p.field(f)
		} else if !printed[oneof.Name()] {
			printed[oneof.Name()] = true
			members := p.ordered(all(oneof.Fields()))
			messagesBefore(members...)
			p.openf("oneof %s", oneof.Name())
			p.optionStatements(oneof)
			for _, member := range members {
				p.field(member)
			}
			p.close()
		}
	}
	for _, extension := range extensions {
		messagesBefore(extension)
		p.openf("extend .%s", extension.ContainingMessage().FullName())
		p.field(extension)
		p.close()
	}
	for len(pending) > 0 {
		throughNextImplicit()
	}
	for _, enum := range all(s.Enums()) {
		p.enum(enum)
	}
}

func (p *printer) ordered(fields []protoreflect.FieldDescriptor) []protoreflect.FieldDescriptor {
	if p.sorted {
		slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	}
	return fields
}

func (p *printer) isMap(f protoreflect.FieldDescriptor) bool {
	return f.IsMap() && !p.explicit.has(f.Message())
}

func (p *printer) isGroup(f protoreflect.FieldDescriptor) bool {
	return p.syntax == protoreflect.Proto2 && f.Kind() == protoreflect.GroupKind
}

// declaredOneof ignores the synthetic oneof of a proto3 optional field.
func declaredOneof(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if oneof := f.ContainingOneof(); oneof != nil && !f.HasOptionalKeyword() { // IsSynthetic scans all fields
		return oneof
	}
	return nil
}

// messageBody prints the rest of a block that the caller has opened.
func (p *printer) messageBody(m protoreflect.MessageDescriptor) {
	p.optionStatements(m)
	var reserved []numberRange
	for _, r := range all(m.ReservedRanges()) {
		reserved = append(reserved, fieldRange(r))
	}
	p.reserved(reserved, m.ReservedNames())
	for i, r := range all(m.ExtensionRanges()) {
		p.linef("extensions %s%s;", fieldRange(r), bracketed(p.options(m.ExtensionRangeOptions(i))))
	}
	p.declarations(m, all(m.Fields()))
	p.close()
}

// label returns the keyword before a field's type, if it has one.
func label(f protoreflect.FieldDescriptor) string {
	switch syntax := f.ParentFile().Syntax(); {
	case f.IsMap() || declaredOneof(f) != nil:
		return ""
	case f.IsList() || syntax == protoreflect.Proto2 || syntax == protoreflect.Proto3 && f.ContainingOneof() != nil:
		return f.Cardinality().String()
	}
	return ""
}

func typeName(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return fmt.Sprintf("map<%s, %s>", typeName(f.MapKey()), typeName(f.MapValue()))
	case f.Message() != nil:
		return "." + string(f.Message().FullName())
	case f.Enum() != nil:
		return "." + string(f.Enum().FullName())
	}
	return f.Kind().String()
}

func (p *printer) field(f protoreflect.FieldDescriptor) {
	if f.IsMap() && !p.isMap(f) {
		p.linef("repeated .%s %s = %d%s;", f.Message().FullName(), f.Name(), f.Number(), p.fieldOptions(f))
		return
	}
	prefix := label(f)
	if prefix != "" {
		prefix += " "
	}
	if p.isGroup(f) {
		p.openf("%sgroup %s = %d%s", prefix, f.Message().Name(), f.Number(), p.fieldOptions(f))
		p.messageBody(f.Message())
		return
	}
	p.linef("%s%s %s = %d%s;", prefix, typeName(f), f.Name(), f.Number(), p.fieldOptions(f))
}

// numberRange includes both ends. max is the number that the keyword stands for.
type numberRange struct{ first, last, max int32 }

func fieldRange(r [2]protoreflect.FieldNumber) numberRange {
	return numberRange{int32(r[0]), int32(r[1] - 1), int32(protowire.MaxValidNumber)}
}

func (r numberRange) String() string {
	switch r.last {
	case r.first:
		return fmt.Sprint(r.first)
	case r.max:
		return fmt.Sprintf("%d to max", r.first)
	}
	return fmt.Sprintf("%d to %d", r.first, r.last)
}

func (p *printer) reserved(ranges []numberRange, reservedNames protoreflect.Names) {
	names := all(reservedNames)
	if p.sorted {
		slices.SortFunc(ranges, func(a, b numberRange) int { return cmp.Compare(a.first, b.first) })
		slices.Sort(names)
	}
	for _, r := range ranges {
		p.linef("reserved %s;", r)
	}
	for _, name := range names {
		if p.syntax == protoreflect.Editions && name.IsValid() {
			p.linef("reserved %s;", name)
		} else {
			p.linef("reserved %s;", quote(string(name)))
		}
	}
}

// enum never sorts values: the first one is the default.
func (p *printer) enum(e protoreflect.EnumDescriptor) {
	p.openf("enum %s", e.Name())
	p.optionStatements(e)
	var reserved []numberRange
	for _, r := range all(e.ReservedRanges()) {
		reserved = append(reserved, numberRange{int32(r[0]), int32(r[1]), math.MaxInt32})
	}
	p.reserved(reserved, e.ReservedNames())
	for _, v := range all(e.Values()) {
		p.linef("%s = %d%s;", v.Name(), v.Number(), bracketed(p.options(v.Options())))
	}
	p.close()
}

func (p *printer) service(s protoreflect.ServiceDescriptor) {
	stream := map[bool]string{true: "stream "}
	p.openf("service %s", s.Name())
	p.optionStatements(s)
	for _, m := range all(s.Methods()) {
		signature := fmt.Sprintf("rpc %s(%s.%s) returns (%s.%s)",
			m.Name(), stream[m.IsStreamingClient()], m.Input().FullName(), stream[m.IsStreamingServer()], m.Output().FullName())
		if len(p.options(m.Options())) == 0 {
			p.linef("%s;", signature)
			continue
		}
		p.openf("%s", signature)
		p.optionStatements(m)
		p.close()
	}
	p.close()
}
