package state

import (
	"encoding/binary"
	"fmt"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// Serializers write a magic byte, followed by an id or a GUID.
const (
	idMagic    = 0
	idLength   = 1 + 4
	guidMagic  = 1
	guidLength = 1 + len(GUID{})
)

// Inspector checks that each record of one batch names a schema of its subject. It implements topicconfig.Inspector.
type Inspector struct {
	image      *Image
	parser     *Parser
	topic      string
	key, value inspectedPart
	missed     bool
}

// inspectedPart is the validation of keys or of values. Most batches use one schema, so it keeps the first valid id apart.
type inspectedPart struct {
	strategy     topicconfig.Strategy
	name, header string
	validID      int64           // -1: none
	valid        map[string]bool // the encoded ids and GUIDs, except for a batch's first id
}

// NewInspector returns an inspector for a topic's records.
func NewInspector(image *Image, parser *Parser, topic string, v topicconfig.Validation) *Inspector {
	return &Inspector{
		image: image, parser: parser, topic: topic,
		key:   inspectedPart{strategy: v.Key, name: "key", header: "__key_schema_id", validID: -1},
		value: inspectedPart{strategy: v.Value, name: "value", header: "__value_schema_id", validID: -1},
	}
}

// Missed implements topicconfig.Inspector.
func (in *Inspector) Missed() bool { return in.missed }

// InspectRecord implements kafkaproto.RecordInspector.
func (in *Inspector) InspectRecord(key, value []byte, headers kafkaproto.RawHeaders) string {
	if in.missed || len(headers) == 0 && in.key.passes(key) && in.value.passes(value) {
		return "" // after a miss the batch is rejected, and further look-ups would be wasted
	}
	if reason := in.inspect(&in.key, key, headers); reason != "" {
		return reason
	}
	return in.inspect(&in.value, value, headers)
}

func (p *inspectedPart) passes(data []byte) bool {
	return p.strategy == topicconfig.Unvalidated || data == nil ||
		len(data) >= idLength && data[0] == idMagic && int64(binary.BigEndian.Uint32(data[1:])) == p.validID
}

func (in *Inspector) inspect(p *inspectedPart, data []byte, headers kafkaproto.RawHeaders) string {
	if p.strategy == topicconfig.Unvalidated || data == nil {
		return ""
	}
	if header := headers.Last(p.header); header != nil {
		data = header // deserializers prefer it, too
	}
	switch {
	case p.passes(data):
		return ""
	case len(data) >= idLength && data[0] == idMagic:
		data = data[:idLength]
	case len(data) >= guidLength && data[0] == guidMagic:
		data = data[:guidLength]
	default:
		return "the " + p.name + " has no schema id"
	}
	if p.valid[string(data)] {
		return ""
	}
	if id, ok := in.lookUp(p, data); !ok {
		in.missed = true
		return fmt.Sprintf("schema %v is not registered under the %s subject of topic %s", id, p.name, in.topic)
	}
	switch {
	case data[0] == idMagic && p.validID < 0:
		p.validID = int64(binary.BigEndian.Uint32(data[1:]))
	case p.valid == nil:
		p.valid = map[string]bool{string(data): true}
	default:
		p.valid[string(data)] = true
	}
	return ""
}

// lookUp decodes an id or a GUID, and reports whether it belongs to the part's subject.
func (in *Inspector) lookUp(p *inspectedPart, encoded []byte) (id any, ok bool) {
	if encoded[0] == idMagic {
		id := ID(binary.BigEndian.Uint32(encoded[1:]))
		if p.strategy == topicconfig.TopicName {
			return id, first(in.image.index.subjectWithID(in.subject(p, nil), id)) != nil
		}
		v := first(in.image.index.withID(DefaultContext, id))
		return id, v != nil && in.belongs(p, v.Schema)
	}
	guid := GUID(encoded[1:])
	var tried *Schema
	for v := range in.image.index.withGUID(guid) {
		if v.Schema != tried && in.belongs(p, v.Schema) {
			return guid, true
		}
		tried = v.Schema
	}
	return guid, false
}

func (in *Inspector) belongs(p *inspectedPart, s *Schema) bool {
	v := first(in.image.index.subjectWithID(in.subject(p, s), s.ID))
	return v != nil && v.Schema == s
}

// subject applies the part's strategy. TopicName needs no schema.
func (in *Inspector) subject(p *inspectedPart, s *Schema) Subject {
	name := p.name
	if p.strategy != topicconfig.TopicName {
		name = in.parser.recordName(in.image, s)
	}
	if p.strategy != topicconfig.RecordName {
		name = in.topic + "-" + name
	}
	return in.image.Dealias(Subject(name))
}
