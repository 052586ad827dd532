package protobuf

import (
	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// messageBytes estimates the memory of an empty dynamic message.
const messageBytes = 256

// meter estimates a message's decoded size before it is decoded: two bytes on the wire can become a JSON object with every field's name.
type meter struct {
	*limit.Budget
	resolver linker.Resolver
}

func (m meter) message(d protoreflect.MessageDescriptor, data []byte) {
	if !m.Spend(messageBytes) || !m.Enter() {
		return
	}
	defer m.Leave()
	for i := range d.Fields().Len() {
		m.Spend(len(`"":null,`) + len(d.Fields().Get(i).JSONName()))
	}
	if packed := (&anypb.Any{}); d.FullName() == "google.protobuf.Any" && proto.Unmarshal(data, packed) == nil {
		if inner, err := m.resolver.FindMessageByURL(packed.TypeUrl); err == nil && m.Spend(len(data)) {
			m.message(inner.Descriptor(), packed.Value)
		}
	}
	for m.Spend(limit.ElementBytes) {
		number, wireType, size := protowire.ConsumeField(data)
		if size < 0 { // the end of the data or of a group; the decoder reports anything else
			return
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		value := data[tagSize:size]
		data = data[size:]
		if wireType == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		if f := d.Fields().ByNumber(number); f != nil {
			m.field(f, value)
		} else if d.ExtensionRanges().Has(number) {
			if extension, err := m.resolver.FindExtensionByNumber(d.FullName(), number); err == nil {
				m.Spend(len(extension.TypeDescriptor().FullName()))
				m.field(extension.TypeDescriptor(), value)
			}
		}
	}
}

func (m meter) field(f protoreflect.FieldDescriptor, value []byte) {
	switch {
	case f.Kind() == protoreflect.GroupKind:
		m.Spend(len(value)) // finding its end reads it once for each level
		m.message(f.Message(), value)
	case f.Message() != nil:
		m.message(f.Message(), value)
	case f.Enum() != nil:
		for number, size := protowire.ConsumeVarint(value); size > 0 && m.Spend(limit.ElementBytes); number, size = protowire.ConsumeVarint(value) {
			if named := f.Enum().Values().ByNumber(protoreflect.EnumNumber(number)); named != nil {
				m.Spend(len(named.Name()))
			}
			value = value[size:]
		}
	}
}
