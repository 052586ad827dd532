package state

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Record is a record of the topic _schemas. A nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// Fields is a JSON object whose values are kept as they were written.
type Fields map[string]json.RawMessage

type keyType string

const (
	schemaKey        keyType = "SCHEMA"
	configKey        keyType = "CONFIG"
	modeKey          keyType = "MODE"
	deleteSubjectKey keyType = "DELETE_SUBJECT"
	clearSubjectKey  keyType = "CLEAR_SUBJECT"
	contextKey       keyType = "CONTEXT"
	noopKey          keyType = "NOOP"
)

const defaultTenant = "default"

// recordKey has the fields of all key types in Confluent's order. The order matters because compaction compares bytes.
type recordKey struct {
	Type    keyType `json:"keytype"`
	Subject Subject `json:"subject,omitempty"`
	Version int32   `json:"version,omitempty"`
	Tenant  string  `json:"tenant,omitempty"`
	Context Context `json:"context,omitempty"`
	Magic   int     `json:"magic"`
	// HighestIDOf marks a NOOP record with a highestIDValue.
	HighestIDOf Context `json:"highestIdOf,omitempty"`
	// Seq is the offset at which Redpanda's registry meant to write. At another offset, the record has lost a race.
	Seq *int64 `json:"seq,omitempty"`
}

type schemaValue struct {
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
	ID      ID      `json:"id"`
	MD5     []byte  `json:"md5,omitempty"`
	Content
	Deleted      bool `json:"deleted"`
	ExactIndexes bool `json:"exactIndexes,omitempty"`
}

type deleteSubjectValue struct {
	Subject Subject `json:"subject"`
	Version int32   `json:"version"`
}

type highestIDValue struct {
	ID ID `json:"id"`
}

// encode returns the compact JSON of one of this package's types.
func encode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("registry: encoding %T: %v", v, err))
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

func decodeStrictly(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// withForeignKey remembers a key that another registry has spelled differently. Each spelling needs its own tombstone, or its record would
// return after compaction.
func withForeignKey(known []string, key []byte, own recordKey) []string {
	if plain, ok := decodePlainKey(key); ok && plain == own || bytes.Equal(key, encode(own)) || slices.Contains(known, string(key)) {
		return known
	}
	return append(slices.Clip(known), string(key))
}

func tombstones(own recordKey, foreignKeys []string) []Record {
	records := []Record{{Key: encode(own)}}
	for _, key := range foreignKeys {
		records = append(records, Record{Key: []byte(key)})
	}
	return records
}

func (v *Version) key() recordKey {
	return recordKey{Type: schemaKey, Subject: v.Subject, Version: v.Number, Magic: 1}
}

func (v *Version) record() Record {
	if v.extra != nil {
		fields := maps.Clone(v.extra)
		fields["schema"] = encode(v.Text)
		fields["deleted"] = encode(v.Deleted)
		return Record{encode(v.key()), encode(fields)}
	}
	value := schemaValue{Subject: v.Subject, Version: v.Number, ID: v.ID, Content: v.Content, Deleted: v.Deleted, ExactIndexes: v.exactIndexes}
	if v.GUID != v.guid() {
		value.MD5 = v.GUID[:]
	}
	if value.Type == formats.Avro {
		value.Type = ""
	}
	return Record{encode(v.key()), encode(value)}
}

func (c Context) key() recordKey {
	return recordKey{Type: contextKey, Tenant: defaultTenant, Context: c}
}

func (c Context) record() Record {
	return Record{encode(c.key()), encode(map[string]string{"tenant": defaultTenant, "context": string(c)})}
}

// highestIDRecord keeps a context's ids reserved after compaction has removed their schemas.
func (m *Image) highestIDRecord(c Context) Record {
	return Record{encode(recordKey{Type: noopKey, HighestIDOf: c}), encode(highestIDValue{m.HighestID(c)})}
}

// PinIDs returns records that make the ids of an adopted topic independent of compaction. They reserve the ids that another registry has
// deleted permanently, and replace each second schema for an id, which would take over once the first one's record is rewritten or removed.
func (m *Image) PinIDs() []Record {
	records := []Record{m.highestIDRecord(DefaultContext)}
	for c := range m.highestIDs.Scan {
		if c != DefaultContext {
			records = append(records, m.highestIDRecord(c))
		}
	}
	for v := range m.index.withPrefix(AllContexts) {
		if v.conflicting {
			records = append(append(records, tombstones(v.key(), v.foreignKeys)...), v.record())
		}
	}
	return records
}
