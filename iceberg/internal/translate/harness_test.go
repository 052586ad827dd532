package translate

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/parquettest"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func toJSON(v any) string { return string(must(json.Marshal(v))) }

func expect[T comparable](t testing.TB, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("\n got %v\nwant %v", got, want)
	}
}

// fixture plays the registry, the store and the committer.
type fixture struct {
	t testing.TB
	Options
	schemas           []client.Schema     // by id - 1; the version of a reference and the end of a GUID are ids too
	subjects          map[string][]uint32 // the ids of their versions; 0 for a permanently deleted one
	status, requests  int                 // of the registry; status 0 is normal service
	rows, deadLetters []objstore.Content
	evolutions        int
}

func newFixture(t testing.TB, typed bool) *fixture {
	f := &fixture{t: t, subjects: map[string][]uint32{}}
	schema := BaseSchema(typed)
	f.Options = Options{
		Topic: "orders", Registry: client.InProcess(f), MemoryBytes: minMemoryBytes, Put: f.put,
		Layout: Layout{Typed: typed, Schema: schema, LastColumnID: assignIDs(schema.Fields, 0), Transform: spec.Day},
	}
	return f
}

func newFlatFixture(t testing.TB) *fixture {
	f := newFixture(t, true)
	f.Layout = NewLayout(config.IcebergColumns)
	f.Layout.Transform = spec.Unpartitioned
	return f
}

func (f *fixture) put(deadLetters bool, content objstore.Content) (string, error) {
	if deadLetters {
		f.deadLetters = append(f.deadLetters, content)
	} else {
		f.rows = append(f.rows, content)
	}
	return fmt.Sprint("file:///", len(f.rows)+len(f.deadLetters)), nil
}

func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.requests++
	id, _ := strconv.Atoi(strings.ReplaceAll(path.Base(r.URL.Path), "-", ""))
	segments := strings.Split(r.URL.Path, "/")
	versions := f.subjects[segments[2]]
	if id > 0 && id <= len(versions) {
		id = int(versions[id-1])
	}
	switch {
	case f.status != 0:
		w.WriteHeader(f.status)
	case path.Base(r.URL.Path) == "versions":
		fmt.Fprint(w, toJSON(f.listVersions(segments)))
	case id < 1 || id > len(f.schemas):
		http.Error(w, `{"error_code":40403,"message":"Schema not found"}`, http.StatusNotFound)
	default:
		fmt.Fprint(w, toJSON(f.schemas[id-1]))
	}
}

// listVersions serves /subjects/NAME/versions and /schemas/ids/ID/versions.
func (f *fixture) listVersions(segments []string) (list []any) {
	for subject, ids := range f.subjects {
		for i, id := range ids {
			if segments[2] == subject && id != 0 {
				list = append(list, i+1)
			} else if segments[3] == fmt.Sprint(id) {
				list = append(list, registration{subject, int32(i + 1)})
			}
		}
	}
	return list
}

func (f *fixture) register(typ formats.Type, text string, references ...formats.Reference) uint32 {
	return f.registerAs("orders-value", typ, text, references...)
}

func (f *fixture) registerAs(subject string, typ formats.Type, text string, references ...formats.Reference) uint32 {
	f.schemas = append(f.schemas, client.Schema{Type: typ, Text: text, References: references})
	f.subjects[subject] = append(f.subjects[subject], uint32(len(f.schemas)))
	return uint32(len(f.schemas))
}

func (f *fixture) parsed(id uint32) *client.ParsedSchema {
	return must(f.Registry.Load(f.t.Context(), client.ID{Number: id}))
}

func framed(id uint32, payload string) *kafkaproto.Record {
	return &kafkaproto.Record{Value: append(binary.BigEndian.AppendUint32([]byte{0}, id), payload...)}
}

// encode converts JSON with the registry's encoders.
func (f *fixture) encode(id uint32, text string) *kafkaproto.Record {
	return framed(id, string(must(f.parsed(id).Encode([]byte(text), ""))))
}

func (f *fixture) open() *Translator { return must(New(f.t.Context(), f.Options)) }

func (f *fixture) close(tr *Translator) []spec.DataFile {
	files, _, err := tr.Close()
	expect(f.t, err, nil)
	return files
}

// add translates records, evolves the table as needed, and checks the contract of Evolve.
func (f *fixture) add(records ...*kafkaproto.Record) {
	tr := f.open()
	for _, r := range records {
		err := tr.Add(0, r)
		for range 2 { // the value, then the key
			e, ok := errors.AsType[*EvolveError](err)
			if !ok {
				break
			}
			f.close(tr)
			f.evolutions++
			before := toJSON(f.Layout)
			after := toJSON(must(Evolve(f.Layout, e.Change)))
			expect(f.t, toJSON(f.Layout), before)
			f.Layout = Layout{}
			expect(f.t, json.Unmarshal([]byte(after), &f.Layout), nil)
			expect(f.t, toJSON(must(Evolve(f.Layout, e.Change))), after)
			tr = f.open()
			err = tr.Add(0, r)
		}
		expect(f.t, err, nil)
	}
	f.close(tr)
}

// values returns the value column as JSON, one row on each line. It leaves out the null fields of structs.
func (f *fixture) values() string {
	var lines []string
	for _, row := range f.read(f.Layout.Schema, f.rows) {
		lines = append(lines, toJSON(row["value"]))
	}
	return strings.Join(lines, "\n")
}

// topLevel returns the type and the rows of a table without the record's metadata.
func (f *fixture) topLevel() (typ, rows string) {
	base := f.Layout.baseSchema().Fields
	var lines []string
	for _, row := range f.read(f.Layout.Schema, f.rows) {
		for _, column := range base {
			delete(row, column.Name)
		}
		lines = append(lines, toJSON(row))
	}
	return describe(spec.Type{Kind: spec.Struct, Fields: f.Layout.Schema.Fields[len(base):]}), strings.Join(lines, " ")
}

func (f *fixture) expectTable(wantType, wantRows string) {
	f.t.Helper()
	f.expectReasons()
	typ, rows := f.topLevel()
	expect(f.t, typ, "struct<"+wantType+">")
	expect(f.t, rows, wantRows)
}

func (f *fixture) expectReasons(want ...string) {
	f.t.Helper()
	rows := f.read(DeadLetterSchema(), f.deadLetters)
	for i := range max(len(rows), len(want)) {
		if len(rows) != len(want) || !strings.Contains(rows[i]["reason"].(string), want[i]) {
			f.t.Fatalf("dead letters: %.2000s, want the reasons %q", toJSON(rows), want)
		}
	}
}

func (f *fixture) valueType() string {
	return describe(f.Layout.Schema.Fields[indexOf(f.Layout.Schema.Fields, valueColumn)].Type)
}

func describe(t spec.Type) string {
	var fields []string
	for _, f := range t.Fields {
		if t.Kind == spec.Struct {
			fields = append(fields, f.Name+" "+describe(f.Type))
		} else {
			fields = append(fields, describe(f.Type))
		}
	}
	if fields == nil {
		return t.String()
	}
	return t.String() + "<" + strings.Join(fields, ", ") + ">"
}

func (f *fixture) read(schema spec.Schema, files []objstore.Content) []map[string]any {
	return parquettest.Read(f.t, schema, files)
}
