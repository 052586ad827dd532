package tracing

import (
	"encoding/hex"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// encode makes an ExportTraceServiceRequest of OTLP. The numbers are those of the fields in opentelemetry/proto/trace/v1/trace.proto.
func encode(resource []Attribute, spans []Span) []byte {
	scope := field(nil, 1, text(nil, 1, "streambus"))
	for i := range spans {
		scope = field(scope, 2, spans[i].encode())
	}
	return field(nil, 1, field(field(nil, 1, attributes(nil, 1, resource)), 2, scope))
}

// Kinds of spans.
const (
	internalSpan = 1
	serverSpan   = 2
)

func (s *Span) encode() []byte {
	b := field(field(nil, 1, s.Trace[:]), 2, s.ID[:])
	if s.Parent != ([8]byte{}) {
		b = field(b, 4, s.Parent[:])
	}
	kind := uint64(internalSpan)
	if s.Server {
		kind = serverSpan
	}
	b = number(text(b, 5, s.Name), 6, kind)
	b = protowire.AppendFixed64(protowire.AppendTag(b, 7, protowire.Fixed64Type), uint64(s.Begin.UnixNano()))
	b = protowire.AppendFixed64(protowire.AppendTag(b, 8, protowire.Fixed64Type), uint64(s.End.UnixNano()))
	b = attributes(b, 9, s.Attributes)
	if s.Link != nil {
		b = field(b, 13, field(field(nil, 1, s.Link.Trace[:]), 2, s.Link.ID[:]))
	}
	return b
}

func field(b []byte, n protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), value)
}

func text(b []byte, n protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, n, protowire.BytesType), value)
}

func number(b []byte, n protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, n, protowire.VarintType), value)
}

func attributes(b []byte, n protowire.Number, all []Attribute) []byte {
	for _, a := range all {
		var value []byte
		switch v := a.Value.(type) {
		case string:
			value = text(nil, 1, strings.ToValidUTF8(v, "?"))
		case int64:
			value = number(nil, 3, uint64(v))
		}
		b = field(b, n, field(text(nil, 1, a.Name), 2, value))
	}
	return b
}

// ParseLink reads a traceparent (W3C Trace Context), as clients put it into headers of records. It returns nil for anything else.
func ParseLink(traceparent string) *Link {
	parts := strings.Split(traceparent, "-")
	if len(parts) < 4 || len(parts[0]) != 2 || len(parts[1]) != 32 || len(parts[2]) != 16 {
		return nil
	}
	l := &Link{}
	_, err1 := hex.Decode(l.Trace[:], []byte(parts[1]))
	_, err2 := hex.Decode(l.ID[:], []byte(parts[2]))
	if err1 != nil || err2 != nil || l.Trace == [16]byte{} || l.ID == [8]byte{} {
		return nil
	}
	return l
}
