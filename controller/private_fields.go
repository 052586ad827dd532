package controller

import (
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// privateField gives typed access to one key of a private kind (private_metadata.go), or to a family of keys with a common prefix.
type privateField[T any] struct {
	kind    ConfigKind
	key     string // the key, or the prefix that withKey completes
	codec   fieldCodec[T]
	invalid T // the value to use if the stored text does not parse
}

// anyField is a privateField of any type.
type anyField interface{ configKind() ConfigKind }

func newField[T any](kind ConfigKind, key string, codec fieldCodec[T], invalid T) privateField[T] {
	return privateField[T]{kind: kind, key: key, codec: codec, invalid: invalid}
}

func textField(kind ConfigKind, key string) privateField[string] {
	return newField(kind, key, textCodec[string](), "")
}

func (f privateField[T]) configKind() ConfigKind { return f.kind }

// withKey selects one key of a family.
func (f privateField[T]) withKey(suffix string) privateField[T] {
	f.key += suffix
	return f
}

func (f privateField[T]) decode(text string) T {
	if value, ok := f.codec.parse(text); ok {
		return value
	}
	return f.invalid
}

// lookup returns the value among the records of a resource, or zero and false if it is absent.
func (f privateField[T]) lookup(records map[string]string) (value T, present bool) {
	if text, ok := records[f.key]; ok {
		return f.decode(text), true
	}
	return value, false
}

// in is like lookup, but returns only the value, which is zero if it is absent.
func (f privateField[T]) in(records map[string]string) T {
	value, _ := f.lookup(records)
	return value
}

// put stores the value among the records of a resource.
func (f privateField[T]) put(records map[string]string, value T) {
	records[f.key] = f.codec.format(value)
}

// get returns the value in an image, or zero if it is absent.
func (f privateField[T]) get(img *Image, resource string) T {
	return f.in(img.Config(f.kind, resource))
}

// ofReplica is lookup for a replica's record. Elections call it for every partition, so it builds no key for a broker without records.
func (f privateField[T]) ofReplica(img *Image, topic kafkaproto.TopicID, p *Partition, broker int32) (value T, present bool) {
	records := img.Config(f.kind, brokerResource(broker))
	if len(records) == 0 {
		return value, false
	}
	return f.withKey(replicaKey(topic, p)).lookup(records)
}

// set returns the event that stores a value.
func (f privateField[T]) set(resource string, value T) *ConfigChanged {
	return &ConfigChanged{Resource: ConfigResource{f.kind, resource}, Key: f.key, Value: new(f.codec.format(value))}
}

// remove returns the event that removes the value.
func (f privateField[T]) remove(resource string) *ConfigChanged {
	return &ConfigChanged{Resource: ConfigResource{f.kind, resource}, Key: f.key}
}

// replaceAll returns the events after which a resource has exactly these keys of the family, and no other records.
func (f privateField[T]) replaceAll(img *Image, resource string, values map[string]T) []Event {
	records := make(map[string]string, len(values))
	for key, value := range values {
		f.withKey(key).put(records, value)
	}
	return img.configEvents(ConfigResource{f.kind, resource}, records)
}

// fieldCodec converts between a value and its stored text, which must never change.
type fieldCodec[T any] struct {
	format func(T) string
	parse  func(string) (value T, ok bool)
}

func textCodec[T ~string]() fieldCodec[T] {
	return fieldCodec[T]{
		format: func(value T) string { return string(value) },
		parse:  func(text string) (T, bool) { return T(text), true },
	}
}

func uintCodec(base int) fieldCodec[uint64] {
	return fieldCodec[uint64]{
		format: func(n uint64) string { return strconv.FormatUint(n, base) },
		parse: func(text string) (uint64, bool) {
			n, err := strconv.ParseUint(text, base, 64)
			return n, err == nil
		},
	}
}

var (
	boolCodec = fieldCodec[bool]{
		format: strconv.FormatBool,
		parse:  func(text string) (bool, bool) { return text == "true", text == "true" || text == "false" },
	}
	// boundCodec is for a flag that is only ever set. An absent record means false.
	boundCodec = fieldCodec[bool]{
		format: func(bool) string { return "bound" },
		parse:  func(text string) (bool, bool) { return true, text == "bound" },
	}
	timestampCodec = fieldCodec[kafkaproto.Timestamp]{
		format: func(t kafkaproto.Timestamp) string { return strconv.FormatInt(int64(t), 10) },
		parse: func(text string) (kafkaproto.Timestamp, bool) {
			n, err := strconv.ParseInt(text, 10, 64)
			return kafkaproto.Timestamp(n), err == nil
		},
	}
	topicIDCodec = fieldCodec[kafkaproto.TopicID]{
		format: kafkaproto.TopicID.String,
		parse: func(text string) (kafkaproto.TopicID, bool) {
			id, err := kafkaproto.ParseTopicID(text)
			return id, err == nil
		},
	}
	wordsCodec = fieldCodec[[]string]{
		format: func(words []string) string { return strings.Join(words, " ") },
		parse:  func(text string) ([]string, bool) { return strings.Fields(text), true },
	}
)
