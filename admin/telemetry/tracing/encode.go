package tracing

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers are from OpenTelemetry's trace.proto and metrics.proto. Spans are encoded for each traced request, so encoding them does
// not allocate.

// spansPrefix returns the part of an ExportTraceServiceRequest that precedes the spans, given their size in bytes.
func spansPrefix(resource []Attribute, spans int) []byte {
	scope := field(nil, 1, text(nil, 1, "streambus"))
	all := append(open(field(nil, 1, attributes(nil, 1, resource)), 2, len(scope)+spans), scope...)
	return append(open(nil, 1, len(all)+spans), all...)
}

// appendMetrics appends the ResourceMetrics of a MetricsData message, which are also those of an ExportMetricsServiceRequest. Each gets a
// second resource field, which protobuf decoders merge with the first.
func appendMetrics(b, data []byte, client []Attribute) []byte {
	resource := field(nil, 1, attributes(nil, 1, client))
	for {
		n, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			return b
		}
		if _, _, tag := protowire.ConsumeTag(data); n == 1 && kind == protowire.BytesType {
			metrics, _ := protowire.ConsumeBytes(data[tag:])
			b = append(append(open(b, 1, len(metrics)+len(resource)), metrics...), resource...)
		}
		data = data[size:]
	}
}

// Kinds of spans.
const (
	internalSpan = 1
	serverSpan   = 2
)

// appendTo appends the span as a field of ScopeSpans.
func (s *Span) appendTo(b []byte) []byte {
	b = open(b, 2, 0)
	begin := len(b)
	b = field(field(b, 1, s.Trace[:]), 2, s.ID[:])
	if s.Parent != ([8]byte{}) {
		b = field(b, 4, s.Parent[:])
	}
	kind := byte(internalSpan)
	if s.Server {
		kind = serverSpan
	}
	b = append(text(b, 5, s.Name), tag(6, protowire.VarintType), kind)
	b = binary.LittleEndian.AppendUint64(append(b, tag(7, protowire.Fixed64Type)), uint64(s.Begin.UnixNano()))
	b = binary.LittleEndian.AppendUint64(append(b, tag(8, protowire.Fixed64Type)), uint64(s.End.UnixNano()))
	b = attributes(b, 9, s.Attributes)
	if l := s.Link; l != nil {
		b = field(field(open(b, 13, sizeOf(len(l.Trace))+sizeOf(len(l.ID))), 1, l.Trace[:]), 2, l.ID[:])
	}
	var scratch [binary.MaxVarintLen64]byte
	return slices.Replace(b, begin-1, begin, binary.AppendUvarint(scratch[:0], uint64(len(b)-begin))...)
}

// tag encodes the tag of a field whose number is below 16.
func tag(n byte, kind protowire.Type) byte { return n<<3 | byte(kind) }

// open begins a length-delimited field of size bytes. sizeOf returns the encoded size of the whole field.
func open(b []byte, n byte, size int) []byte {
	return binary.AppendUvarint(append(b, tag(n, protowire.BytesType)), uint64(size))
}

func sizeOf(size int) int { return 1 + protowire.SizeBytes(size) }

func field(b []byte, n byte, value []byte) []byte { return append(open(b, n, len(value)), value...) }

func text(b []byte, n byte, value string) []byte { return append(open(b, n, len(value)), value...) }

func attributes(b []byte, n byte, all []Attribute) []byte {
	for _, a := range all {
		if !utf8.ValidString(a.text) {
			a.text = strings.ToValidUTF8(a.text, "?")
		}
		value := sizeOf(len(a.text))
		if a.isNumber {
			value = 1 + protowire.SizeVarint(uint64(a.number))
		}
		b = open(text(open(b, n, sizeOf(len(a.name))+sizeOf(value)), 1, a.name), 2, value)
		if a.isNumber {
			b = binary.AppendUvarint(append(b, tag(3, protowire.VarintType)), uint64(a.number))
		} else {
			b = text(b, 1, a.text)
		}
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
