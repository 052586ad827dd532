package protobuf

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxOptionDepth bounds the messages nested in an option's value, which a descriptor carries as opaque bytes.
const maxOptionDepth = 100

// optionResolver finds the extensions of the printed file, then those of its imports.
type optionResolver struct {
	*symbols
	loader *loader
}

func (r optionResolver) FindExtensionByNumber(message protoreflect.FullName, number protoreflect.FieldNumber) (protoreflect.ExtensionType, error) {
	key := extensionKey{message, number}
	if own := r.extensions[key]; own != nil {
		return own, nil
	}
	imported := r.loader.symbols.extensions
	if imported[key] == nil && number == metaNumber { // Confluent's descriptors do not import the file either
		if err := r.loader.load(metaPath); err != nil {
			return nil, err
		}
	}
	return orNotFound(imported[key])
}

func (p *printer) optionStatements(d protoreflect.Descriptor) {
	for _, option := range p.options(d.Options()) {
		p.linef("option %s;", option)
	}
}

func (p *printer) fieldOptions(f protoreflect.FieldDescriptor) string {
	var list []string
	if f.HasDefault() {
		list = append(list, "default = "+p.value(f, f.Default()))
	}
	if !f.IsExtension() && f.JSONName() != "" && f.JSONName() != defaultJSONName(f.Name()) {
		list = append(list, "json_name = "+quote(f.JSONName()))
	}
	return bracketed(append(list, p.options(f.Options())...))
}

func defaultJSONName(name protoreflect.Name) string {
	words := strings.Split(string(name), "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "")
}

func bracketed(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " [" + strings.Join(list, ", ") + "]"
}

// options returns "name = value" for each option. It decodes them again, as a descriptor has its custom options as unknown fields.
func (p *printer) options(options proto.Message) (list []string) {
	data, err := proto.Marshal(options)
	if err != nil || len(data) == 0 {
		p.err = cmp.Or(p.err, err)
		return nil
	}
	m := options.ProtoReflect().New()
	p.err = cmp.Or(p.err, proto.UnmarshalOptions{Resolver: p.resolver, RecursionLimit: maxOptionDepth}.Unmarshal(data, m.Interface()))
	for _, f := range p.populated(m) {
		name := string(f.Name())
		if f.IsExtension() {
			name = p.optionName(f)
		} else if name == "uninterpreted_option" {
			continue
		}
		for _, value := range p.values(f, m.Get(f)) {
			list = append(list, name+" = "+value)
		}
	}
	for _, option := range uninterpreted(m) {
		list = append(list, unresolvedOption(option))
	}
	return list
}

// optionName adds a leading dot only if an inner scope could capture the name, because clients look options up by their usual spelling.
func (p *printer) optionName(f protoreflect.FieldDescriptor) string {
	if first, _, _ := strings.Cut(string(f.FullName()), "."); p.innerNames()[first] {
		return "(." + string(f.FullName()) + ")"
	}
	return "(" + string(f.FullName()) + ")"
}

// innerNames returns the names that a file and its imports declare below the outermost scope.
func (l *loader) innerNames(file protoreflect.FileDescriptor, imports []string) map[string]bool {
	names := map[string]bool{}
	add := func(name protoreflect.FullName) {
		for ; name.Parent() != ""; name = name.Parent() {
			names[string(name.Name())] = true
		}
	}
	add(file.Package())
	for _, path := range imports {
		if imported := l.symbols.files[path]; imported != nil {
			add(imported.Package())
		}
	}
	_ = walk.Descriptors(file, func(d protoreflect.Descriptor) error { // fails only if this function does
		add(d.FullName())
		return nil
	})
	return names
}

func (p *printer) populated(m protoreflect.Message) (fields []protoreflect.FieldDescriptor) {
	if len(m.GetUnknown()) > 0 {
		p.err = cmp.Or(p.err, fmt.Errorf("%s has an option that no import defines", m.Descriptor().FullName()))
	}
	for f := range m.Range {
		fields = append(fields, f)
	}
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	return fields
}

func (p *printer) values(f protoreflect.FieldDescriptor, v protoreflect.Value) (list []string) {
	switch {
	case f.IsMap():
		for key, value := range v.Map().Range {
			list = append(list, fmt.Sprintf("{key: %s, value: %s}", p.value(f.MapKey(), key.Value()), p.value(f.MapValue(), value)))
		}
		slices.Sort(list)
	case f.IsList():
		for _, item := range all(v.List()) {
			list = append(list, p.value(f, item))
		}
	default:
		list = append(list, p.value(f, v))
	}
	return list
}

// value prints the text format. prototext's output is deliberately unstable, so it cannot be part of a schema's identity.
func (p *printer) value(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		return quote(v.String())
	case protoreflect.BytesKind:
		return quote(string(v.Bytes()))
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return strings.ToLower(strings.TrimPrefix(v.String(), "+")) // inf, -inf, nan
	case protoreflect.EnumKind:
		if named := f.Enum().Values().ByNumber(v.Enum()); named != nil {
			return string(named.Name())
		}
	case protoreflect.MessageKind, protoreflect.GroupKind:
		var members []string
		for _, member := range p.populated(v.Message()) {
			text := strings.Join(p.values(member, v.Message().Get(member)), ", ")
			if member.Cardinality() == protoreflect.Repeated {
				text = "[" + text + "]"
			}
			members = append(members, member.TextName()+": "+text)
		}
		return "{" + strings.Join(members, ", ") + "}"
	}
	return v.String()
}

func quote(s string) string {
	b := []byte{'"'}
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', s[0])
		case r == utf8.RuneError || unicode.IsControl(r):
			size = 1
			b = fmt.Appendf(b, `\%03o`, s[0])
		default:
			b = append(b, s[:size]...)
		}
		s = s[size:]
	}
	return string(append(b, '"'))
}
