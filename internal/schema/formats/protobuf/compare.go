package protobuf

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/internal/schema/formats/diff"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// wireGroups maps each kind to a representative of the kinds that can read it. Other kinds represent themselves.
var wireGroups = map[protoreflect.Kind]protoreflect.Kind{
	protoreflect.Int64Kind:    protoreflect.Int32Kind,
	protoreflect.Uint32Kind:   protoreflect.Int32Kind,
	protoreflect.Uint64Kind:   protoreflect.Int32Kind,
	protoreflect.BoolKind:     protoreflect.Int32Kind,
	protoreflect.EnumKind:     protoreflect.Int32Kind,
	protoreflect.Sint64Kind:   protoreflect.Sint32Kind,
	protoreflect.StringKind:   protoreflect.BytesKind,
	protoreflect.Sfixed32Kind: protoreflect.Fixed32Kind,
	protoreflect.Sfixed64Kind: protoreflect.Fixed64Kind,
}

func wireGroup(f protoreflect.FieldDescriptor) protoreflect.Kind {
	return cmp.Or(wireGroups[f.Kind()], f.Kind())
}

// Compare matches messages by name and fields by number. It includes the imported messages that fields use.
func Compare(reader, writer *Schema, budget *limit.Budget) diff.List {
	if r, w := reader.file.Package(), writer.file.Package(); r != w {
		return diff.New("PACKAGE_CHANGED", "/", "the reader's package is %q, the writer's %q", r, w)
	}
	c := comparison{queued: map[[2]protoreflect.FullName]bool{}}
	c.scopes(reader.file, writer.file)
	for i := 0; i < len(c.queue); i++ {
		r, w := c.queue[i][0], c.queue[i][1]
		if !budget.Spend(1 + r.Fields().Len() + w.Fields().Len() + r.Messages().Len() + w.Messages().Len()) {
			break
		}
		c.messages(r, w)
		c.scopes(r, w)
	}
	return c.found
}

type comparison struct {
	queue  [][2]protoreflect.MessageDescriptor // reader, writer
	queued map[[2]protoreflect.FullName]bool
	found  diff.List
}

func (c *comparison) reportf(rule string, at protoreflect.Descriptor, format string, args ...any) {
	c.found.Addf(rule, string(at.FullName()), format, args...)
}

func (c *comparison) enqueue(r, w protoreflect.MessageDescriptor) {
	if key := [2]protoreflect.FullName{r.FullName(), w.FullName()}; !c.queued[key] {
		c.queued[key] = true
		c.queue = append(c.queue, [2]protoreflect.MessageDescriptor{r, w})
	}
}

// index replaces the ByName and ByNumber methods of protocompile's lists, which search linearly.
func index[K comparable, T any](items []T, key func(T) K) map[K]T {
	m := make(map[K]T, len(items))
	for _, item := range items {
		m[key(item)] = item
	}
	return m
}

func (c *comparison) scopes(reader, writer scope) {
	messages := index(all(reader.Messages()), protoreflect.MessageDescriptor.Name)
	for _, w := range all(writer.Messages()) {
		switch r := messages[w.Name()]; {
		case w.IsMapEntry(): // compared with its field
		case r == nil:
			c.reportf("MESSAGE_REMOVED", w, "the reader lacks the writer's message")
		default:
			c.enqueue(r, w)
		}
	}
}

func required(f protoreflect.FieldDescriptor) bool {
	return f != nil && f.Cardinality() == protoreflect.Required
}

func (c *comparison) messages(reader, writer protoreflect.MessageDescriptor) {
	read := index(all(reader.Fields()), protoreflect.FieldDescriptor.Number)
	written := index(all(writer.Fields()), protoreflect.FieldDescriptor.Number)
	remaining := index(all(reader.Oneofs()), protoreflect.OneofDescriptor.Name) // a oneof remains if its name or one of its fields does
	for number, w := range written {
		if oneof := declaredOneof(w); oneof != nil && read[number] != nil {
			remaining[oneof.Name()] = oneof
		}
	}
	for _, w := range all(writer.Fields()) {
		r := read[w.Number()]
		if r != nil {
			c.fields(r, w)
		} else if required(w) {
			c.reportf("REQUIRED_FIELD_REMOVED", w, "the reader lacks the writer's required field %d", w.Number())
		} else if oneof := declaredOneof(w); oneof != nil && remaining[oneof.Name()] != nil {
			c.reportf("ONEOF_FIELD_REMOVED", w, "the reader lacks field %d of the writer's oneof %s", w.Number(), oneof.Name())
		}
	}
	for _, r := range all(reader.Fields()) {
		if required(r) && !required(written[r.Number()]) {
			c.reportf("REQUIRED_FIELD_ADDED", r, "the reader requires field %d, which the writer may omit", r.Number())
		}
	}
	for _, oneof := range all(reader.Oneofs()) {
		c.oneof(oneof, written)
	}
}

// oneof reports fields that the writer can set together, of which the reader would keep only one.
func (c *comparison) oneof(oneof protoreflect.OneofDescriptor, written map[protoreflect.FieldNumber]protoreflect.FieldDescriptor) {
	origins := map[protoreflect.Name]bool{}
	rule := "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
	for _, r := range all(oneof.Fields()) {
		w := written[r.Number()]
		if w == nil {
			continue
		}
		origin := w.Name()
		if previous := declaredOneof(w); previous != nil {
			if origin = previous.Name(); origin == oneof.Name() {
				rule = "FIELD_MOVED_TO_EXISTING_ONEOF"
			}
		}
		origins[origin] = true
	}
	if len(origins) > 1 {
		c.reportf(rule, oneof, "the reader's oneof joins fields that the writer can set together")
	}
}

func (c *comparison) fields(r, w protoreflect.FieldDescriptor) {
	changed := func(rule string) {
		c.reportf(rule, r, "field %d is %s for the reader and %s for the writer", r.Number(), typeName(r), typeName(w))
	}
	switch {
	case r.Message() == nil && w.Message() == nil:
		if wireGroup(r) != wireGroup(w) {
			changed("FIELD_SCALAR_KIND_CHANGED")
		} else if wireGroup(r) != protoreflect.BytesKind && label(r) != "" && label(w) != "" && label(r) != label(w) {
			c.reportf("FIELD_NUMERIC_LABEL_CHANGED", r, "field %d is %s for the reader and %s for the writer", r.Number(), label(r), label(w))
		}
	case r.Kind() != w.Kind():
		changed("FIELD_KIND_CHANGED")
	case r.IsMap() && w.IsMap() || localName(r.Message()) == localName(w.Message()):
		c.enqueue(r.Message(), w.Message())
	case r.IsMap() != w.IsMap():
		changed("FIELD_KIND_CHANGED")
	default:
		changed("FIELD_NAMED_TYPE_CHANGED")
	}
}

// localName omits the package, because an imported message may move to another one.
func localName(m protoreflect.MessageDescriptor) string {
	return strings.TrimPrefix(string(m.FullName()), string(m.ParentFile().Package())+".")
}
