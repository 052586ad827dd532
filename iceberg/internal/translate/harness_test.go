package translate

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/registry/client"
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
	schemas           []client.Schema // by id - 1; the version of a reference and the end of a GUID are ids too
	status, requests  int             // of the registry; status 0 is normal service
	rows, deadLetters []objstore.Content
	evolutions        int
}

func newFixture(t testing.TB, typed bool) *fixture {
	f := &fixture{t: t}
	schema := BaseSchema(typed)
	f.Options = Options{
		Topic: "orders", Registry: client.InProcess(f), MemoryBytes: minMemoryBytes, Put: f.put,
		Layout: Layout{Typed: typed, Schema: schema, LastColumnID: assignIDs(schema.Fields, 0), Transform: spec.Day},
	}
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
	switch {
	case f.status != 0:
		w.WriteHeader(f.status)
	case id < 1 || id > len(f.schemas):
		http.Error(w, `{"error_code":40403,"message":"Schema not found"}`, http.StatusNotFound)
	default:
		fmt.Fprint(w, toJSON(f.schemas[id-1]))
	}
}

func (f *fixture) register(typ client.Type, text string, references ...client.Reference) uint32 {
	f.schemas = append(f.schemas, client.Schema{Type: typ, Text: text, References: references})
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
		if e, ok := errors.AsType[*EvolveError](err); ok {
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

// read merges files, and reads the result with parquet-go's reader.
func (f *fixture) read(schema spec.Schema, files []objstore.Content) (rows []map[string]any) {
	var file *parquet.File
	must(datafile.Merge(f.t.Context(), schema, files, func(c objstore.Content) (err error) {
		file, err = parquet.OpenFile(c, c.Size())
		return err
	}))
	for _, group := range file.RowGroups() {
		reader := group.Rows()
		defer reader.Close()
		for range group.NumRows() {
			row := make([]parquet.Row, 1)
			if n, err := reader.ReadRows(row); n != 1 || err != nil && err != io.EOF {
				f.t.Fatalf("read %d rows: %v", n, err)
			}
			a := assembler{}
			for _, v := range row[0] {
				a[v.Column()] = append(a[v.Column()], v)
			}
			rows = append(rows, a.value(file.Root(), spec.Type{Kind: spec.Struct, Fields: schema.Fields}).(map[string]any))
			for _, left := range a {
				expect(f.t, len(left), 0)
			}
		}
	}
	return rows
}

// assembler has the unread values of a row, by leaf.
type assembler map[int][]parquet.Value

func (a assembler) unread(c *parquet.Column) []parquet.Value {
	for !c.Leaf() {
		c = c.Columns()[0]
	}
	return a[c.Index()]
}

func (a assembler) skip(c *parquet.Column, like parquet.Value) {
	for _, child := range c.Columns() {
		a.skip(child, like)
	}
	if c.Leaf() {
		if v := a[c.Index()][0]; v.DefinitionLevel() != like.DefinitionLevel() || v.RepetitionLevel() != like.RepetitionLevel() {
			panic("leaves disagree about their parent")
		}
		a[c.Index()] = a[c.Index()][1:]
	}
}

func (a assembler) value(c *parquet.Column, t spec.Type) any {
	v := a.unread(c)[0]
	object := map[string]any{}
	switch {
	case v.DefinitionLevel() < c.MaxDefinitionLevel()-1:
		panic("a leaf says that its parent is null")
	case v.DefinitionLevel() < c.MaxDefinitionLevel():
		a.skip(c, v)
		return nil
	case c.Leaf():
		a.skip(c, v)
		return scalar(v, t)
	case t.Kind == spec.Struct:
		for i, child := range c.Columns() {
			if value := a.value(child, t.Fields[i].Type); value != nil {
				object[child.Name()] = value
			}
		}
		return object
	}
	list := []any{}
	entry := c.Columns()[0]
	more := v.DefinitionLevel() >= entry.MaxDefinitionLevel()
	if !more {
		a.skip(c, v)
	}
	for ; more; more = len(a.unread(c)) > 0 && a.unread(c)[0].RepetitionLevel() == entry.MaxRepetitionLevel() {
		first := a.value(entry.Columns()[0], t.Fields[0].Type)
		if list = append(list, first); t.Kind == spec.Map {
			object[fmt.Sprint(first)] = a.value(entry.Columns()[1], t.Fields[1].Type)
		}
	}
	if t.Kind == spec.Map && len(object) == len(list) { // duplicate keys show as a list
		return object
	}
	return list
}

// scalar returns decimals unscaled, and bytes in hexadecimal.
func scalar(v parquet.Value, t spec.Type) any {
	switch {
	case t.Kind == spec.Boolean:
		return v.Boolean()
	case v.Kind() == parquet.Int32:
		return v.Int32()
	case v.Kind() == parquet.Int64:
		return v.Int64()
	case t.Kind == spec.Float:
		return v.Float()
	case t.Kind == spec.Double:
		return v.Double()
	case t.Kind == spec.String:
		return string(v.ByteArray())
	case t.Kind == spec.Decimal:
		b := v.ByteArray()
		n := new(big.Int).SetBytes(b)
		return n.Sub(n, new(big.Int).Lsh(big.NewInt(int64(b[0]>>7)), uint(8*len(b))))
	}
	return hex.EncodeToString(v.ByteArray())
}
