package evolutiontest

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
	"github.com/streambus/streambus/iceberg/internal/parquettest"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const attemptsPerSequence = 25

var levels = []string{"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"}

// TestAcceptedSchemaChangesKeepEveryValue makes random changes to a subject, and keeps those that the registry accepts. Some versions
// get no records, and old ones keep getting some. In each mode, one table follows the topic, and another reads the records afterwards
// in random order. Every record must become a row with exactly its values, each under a name that its own field has had.
func TestAcceptedSchemaChangesKeepEveryValue(t *testing.T) {
	seeds := 10
	if testing.Short() {
		seeds = 2
	}
	cluster := streambustest.Start(t, embedded.Options{SchemaRegistry: true})
	registry := &client.Client{URLs: []string{cluster.SchemaRegistryURL()}, HTTP: &http.Client{}}
	defer registry.HTTP.CloseIdleConnections()
	for _, f := range []format{avro{}, protobuf{}, jsonSchema{}} {
		accepted := map[string]int{}
		ran := 0
		for _, level := range levels {
			for seed := range seeds {
				topic := fmt.Sprintf("%s-%s-%d", f.schemaType(), level, seed)
				t.Run(topic, func(t *testing.T) {
					random := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(topic))), 0))
					s := &sequence{t: t, g: &generator{Rand: random, format: f}, registry: registry, topic: topic, names: map[int][]string{}}
					s.run(level, accepted)
					ran++
				})
			}
		}
		t.Logf("%s: accepted %v", f.schemaType(), accepted)
		if ran == len(levels)*seeds && len(accepted) != len(mutations) {
			t.Errorf("%s: some kinds of change were never accepted", f.schemaType())
		}
	}
}

type version struct {
	id     uint32
	schema *typ
}

// sequence is the history of one topic.
type sequence struct {
	t        *testing.T
	g        *generator
	registry *client.Client
	topic    string
	versions []version
	names    map[int][]string // all that a field has had, by its identity
	records  []*kafkaproto.Record
	want     []any // by offset
}

func (s *sequence) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *sequence) run(level string, accepted map[string]int) {
	s.check(s.registry.Do(s.t.Context(), http.MethodPut, client.Path("config", s.topic+"-value"), map[string]string{"compatibility": level}, nil))
	var current version
	for ok := false; !ok; {
		current, ok = s.register(s.g.newStruct(3))
	}
	live := []*table{s.newTable(config.IcebergColumns), s.newTable(config.IcebergSchema)}
	produce := func(v version) {
		r := s.produce(v)
		for _, table := range live {
			table.add(r)
		}
	}
	produce(current)
	for range attemptsPerSequence {
		m := choose(s.g, mutations...)
		changed := current.schema.clone()
		target := choose(s.g, changed.structs()...)
		m.apply(s.g, target, &target.fields[s.g.IntN(len(target.fields))])
		next, ok := s.register(changed)
		if !ok || next.id == current.id {
			continue
		}
		accepted[m.name]++
		current = next
		if s.g.IntN(4) > 0 {
			produce(current)
		}
		if s.g.IntN(3) == 0 {
			produce(choose(s.g, s.versions...))
		}
	}
	for _, table := range live {
		table.verify()
		backlog := s.newTable(table.mode)
		for _, i := range s.g.Perm(len(s.records)) {
			backlog.add(s.records[i])
		}
		backlog.verify()
	}
}

// register returns false if the registry rejects the schema.
func (s *sequence) register(schema *typ) (version, bool) {
	request := client.Schema{Type: s.g.schemaType(), Text: s.g.schema(schema)}
	var response client.Schema
	err := s.registry.Do(s.t.Context(), http.MethodPost, client.Path("subjects", s.topic+"-value", "versions"), request, &response)
	if status := client.Status(err); status == http.StatusConflict || status == http.StatusUnprocessableEntity {
		return version{}, false
	}
	s.check(err)
	if i := slices.IndexFunc(s.versions, func(v version) bool { return v.id == response.ID }); i >= 0 {
		// The registry does not record the return to a version. A name of its latest version would denote the same field to any reader.
		s.g.avoid = map[string]bool{}
		for _, t := range s.versions[len(s.versions)-1].schema.structs() {
			for _, f := range t.fields {
				s.g.avoid[f.name] = true
			}
		}
		return s.versions[i], true
	}
	s.g.avoid = nil
	s.versions = append(s.versions, version{response.ID, schema})
	for _, t := range schema.structs() {
		for _, f := range t.fields {
			s.names[f.identity] = append(s.names[f.identity], f.name)
		}
	}
	return version{response.ID, schema}, true
}

func (s *sequence) produce(v version) *kafkaproto.Record {
	payload, want := s.g.value(s.g, v.schema)
	r := &kafkaproto.Record{Offset: kafkaproto.Offset(len(s.records)), Value: append(binary.BigEndian.AppendUint32([]byte{0}, v.id), payload...)}
	s.records = append(s.records, r)
	s.want = append(s.want, want)
	return r
}

// table plays the store and the committer.
type table struct {
	*sequence
	mode   config.IcebergMode
	layout translate.Layout
	files  []objstore.Content
}

func (s *sequence) newTable(mode config.IcebergMode) *table {
	layout := translate.NewLayout(mode)
	layout.Transform = spec.Unpartitioned
	return &table{sequence: s, mode: mode, layout: layout}
}

// add allows one schema change for a record.
func (t *table) add(r *kafkaproto.Record) {
	err := t.round(r)
	if e, ok := errors.AsType[*translate.EvolveError](err); ok {
		t.layout, err = translate.Evolve(t.layout, e.Change)
		t.check(err)
		err = t.round(r)
	}
	t.check(err)
}

func (t *table) round(r *kafkaproto.Record) error {
	out, err := translate.New(t.t.Context(), translate.Options{
		Topic: t.topic, Layout: t.layout, Registry: t.registry, MemoryBytes: 16 << 20,
		Put: func(deadLetters bool, content objstore.Content) (string, error) {
			if deadLetters {
				t.fail("a dead letter: %v", parquettest.Read(t.t, translate.DeadLetterSchema(), []objstore.Content{content})[0]["reason"])
			}
			t.files = append(t.files, content)
			return "file:///data", nil
		},
	})
	t.check(err)
	if err := out.Add(0, r); err != nil {
		return err
	}
	_, _, err = out.Close()
	return err
}

func (t *table) fail(format string, args ...any) {
	t.t.Helper()
	for _, v := range t.versions {
		t.t.Logf("schema %d: %s", v.id, t.g.schema(v.schema))
	}
	t.t.Fatalf("%s mode: %s", t.mode, fmt.Sprintf(format, args...))
}

func (t *table) verify() {
	t.verifyNames(t.layout.Schema.Fields)
	seen := map[int64]bool{}
	rows := parquettest.Read(t.t, t.layout.Schema, t.files)
	for _, row := range rows {
		metadata, value := row, row["value"]
		if t.layout.Flat {
			metadata = row[spec.MetadataColumn].(map[string]any)
			delete(row, spec.MetadataColumn)
			value = row
		}
		offset := metadata["offset"].(int64)
		seen[offset] = true
		if !t.holds(value, t.want[offset]) {
			t.fail("a record of schema %d is\n%v, want\n%v", binary.BigEndian.Uint32(t.records[offset].Value[1:]), value, t.want[offset])
		}
	}
	if len(rows) != len(t.records) || len(seen) != len(t.records) {
		t.fail("%d rows with %d offsets, want %d", len(rows), len(seen), len(t.records))
	}
}

func (t *table) verifyNames(columns []spec.Field) {
	seen := map[string]bool{}
	for _, column := range columns {
		if seen[strings.ToLower(column.Name)] {
			t.fail("two columns have the name %s", column.Name)
		}
		seen[strings.ToLower(column.Name)] = true
		t.verifyNames(column.Type.Fields)
	}
}

// object is an expected struct or map, without its nulls.
type object []member

type member struct {
	identity int // 0 for a map key or a union's branch
	name     string
	value    any
}

func (o object) with(f field, value any) object {
	if value == nil {
		return o
	}
	return append(o, member{f.identity, f.name, value})
}

// anyOf is an expected value with several correct forms.
type anyOf []any

func (t *table) holds(got, want any) bool {
	switch want := want.(type) {
	case object:
		columns, ok := got.(map[string]any)
		return ok && t.holdsMembers(columns, want)
	case anyOf:
		return slices.ContainsFunc(want, func(form any) bool { return t.holds(got, form) })
	case []any:
		list, _ := got.([]any)
		return slices.EqualFunc(list, want, t.holds)
	}
	a, _ := json.Marshal(got)
	b, _ := json.Marshal(want)
	return string(a) == string(b)
}

// siblingName matches the names that docs/iceberg-types.md states, and captures the field's.
var siblingName = regexp.MustCompile(`^(?i:_(_kafka)|(.+?))__[a-z0-9_]+$`)

// holdsMembers reports whether the columns and the members can be paired.
func (t *table) holdsMembers(columns map[string]any, members object) bool {
	if len(members) == 0 {
		return len(columns) == 0
	}
	m := members[0]
	for column, value := range columns {
		name := siblingName.ReplaceAllString(column, "$1$2")
		if (name == m.name || slices.Contains(t.names[m.identity], name)) && t.holds(value, m.value) {
			rest := maps.Clone(columns)
			delete(rest, column)
			if t.holdsMembers(rest, members[1:]) {
				return true
			}
		}
	}
	return false
}
