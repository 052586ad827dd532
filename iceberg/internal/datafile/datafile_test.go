package datafile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func field(id int, kind spec.Kind, fields ...spec.Field) spec.Field {
	return spec.Field{ID: id, Name: fmt.Sprint("f", id), Type: spec.Type{Kind: kind, Fields: fields}}
}

func required(f spec.Field) spec.Field {
	f.Required = true
	return f
}

func decimal(precision int) spec.Field {
	return spec.Field{ID: 1, Name: "d", Type: spec.Type{Kind: spec.Decimal, Precision: precision}}
}

// write takes a struct as a map by field id.
func write(row *Row, n *Node, level Level, value any) {
	switch v := value.(type) {
	case nil:
		row.Null(n, level)
	case int:
		row.Int(n, level, int64(v))
	case float64:
		row.Float(n, level, v)
	case Int128:
		row.Decimal(n, level, v)
	case string:
		row.Bytes(n, level, []byte(v))
	case map[int]any:
		for _, child := range n.Children {
			write(row, child, level, v[child.ID])
		}
	case []any:
		if len(v) == 0 {
			row.Empty(n, level)
		}
		for _, element := range v {
			write(row, n.Children[0], level, element)
			level = n.Repeat
		}
	}
}

func onePage(*Writer) {}

func build(f spec.Field, afterRow func(*Writer), values ...any) ([]byte, spec.DataFile) {
	s := must(NewSchema(spec.Schema{Fields: []spec.Field{f}}))
	w := NewWriter(s)
	for _, v := range values {
		write(w.Begin(), s.Columns[0], 0, v)
		w.Commit()
		afterRow(w)
	}
	content, file, err := w.Close()
	return must(io.ReadAll(io.NewSectionReader(must(content, err), 0, file.Bytes))), file
}

func merge(f spec.Field, files ...[]byte) (merged []byte, err error) {
	var inputs []objstore.Content
	for _, file := range files {
		inputs = append(inputs, bytes.NewReader(file))
	}
	_, err = Merge(context.Background(), spec.Schema{Fields: []spec.Field{f}}, inputs, func(c objstore.Content) error {
		merged = must(io.ReadAll(io.NewSectionReader(c, 0, c.Size())))
		return nil
	})
	return merged, err
}

func TestStatistics(t *testing.T) {
	const unknown = "unknown"
	text := func(b []byte) string {
		if b == nil {
			return unknown
		}
		return string(b)
	}
	repeat := strings.Repeat
	for i, c := range []struct {
		field        spec.Field
		values       []any
		lower, upper string
		nans         int64
	}{
		{field(1, spec.Boolean), []any{1, 0}, "\x00", "\x01", 0},
		{field(1, spec.Int), []any{1, -1, 256}, "\xff\xff\xff\xff", "\x00\x01\x00\x00", 0},
		{field(1, spec.Long), nil, unknown, unknown, 0},
		{field(1, spec.Float), []any{math.NaN(), 0.0}, "\x00\x00\x00\x80", "\x00\x00\x00\x00", 1},
		{field(1, spec.Double), []any{math.NaN()}, unknown, unknown, 1},
		{decimal(9), []any{int128Of(128), int128Of(-128)}, "\x80", "\x00\x80", 0},
		{decimal(19), []any{int128Of(-1), int128Of(0), int128Of(-129)}, "\xff\x7f", "\x00", 0},
		{field(1, spec.String), []any{repeat("a", 32), ""}, "", repeat("a", 32), 0},
		{field(1, spec.String), []any{repeat("€", 1<<20)}, repeat("€", 10), repeat("€", 9) + "₭", 0},
		{field(1, spec.String), []any{"a\ud7ff" + repeat("\U0010ffff", 9)}, "a\ud7ff" + repeat("\U0010ffff", 7), "b", 0},
		{field(1, spec.Binary), []any{"a" + repeat("\xff", 40)}, "a" + repeat("\xff", 31), "b", 0},
		{field(1, spec.Binary), []any{repeat("\xff", 40)}, repeat("\xff", 32), unknown, 0},
		{field(1, spec.UUID), []any{repeat("a", 16)}, unknown, unknown, 0},
	} {
		for _, afterRow := range []func(*Writer){onePage, (*Writer).Compress, (*Writer).finishRowGroup} {
			_, file := build(c.field, afterRow, append(c.values, nil)...)
			s := file.Columns[0]
			if text(s.Lower) != c.lower || text(s.Upper) != c.upper || s.Nulls != 1 || s.Values != file.Records || c.nans > 0 && *s.NaNs != c.nans {
				t.Errorf("case %d: %+v", i, s)
			}
			if file.Bytes > 2000 {
				t.Errorf("case %d: the metadata has whole values: %d bytes", i, file.Bytes)
			}
		}
	}
}

func TestStatisticsSkipListsAndLateColumns(t *testing.T) {
	wide := field(1, spec.Struct, field(2, spec.List, field(3, spec.Int)))
	for i := range 2 * maxStatsColumns {
		wide.Type.Fields = append(wide.Type.Fields, field(4+i, spec.Int))
	}
	if _, file := build(wide, onePage, nil); len(file.Columns) != maxStatsColumns || file.Columns[0].ID != 4 {
		t.Errorf("%+v", file.Columns)
	}
}

func randomValue(r *rand.Rand, f spec.Field) any {
	switch {
	case !f.Required && r.IntN(4) == 0:
		return nil
	case f.Type.Kind == spec.Struct:
		v := map[int]any{}
		for _, child := range f.Type.Fields {
			v[child.ID] = randomValue(r, child)
		}
		return v
	case f.Type.Kind == spec.List:
		v := make([]any, r.IntN(4))
		for i := range v {
			v[i] = randomValue(r, f.Type.Fields[0])
		}
		return v
	}
	return r.IntN(200) - 100
}

// randomVersions returns a field before and after promotions, relaxed constraints, and added, dropped and reordered fields.
func randomVersions(r *rand.Rand, id int) (before, after spec.Field) {
	switch {
	case id > 200 || r.IntN(8) == 0:
		before = field(id, spec.Int)
		after = field(id, spec.Int+spec.Kind(r.IntN(2)))
	case r.IntN(2) == 0:
		b, a := randomVersions(r, 4*id)
		before = field(id, spec.List, b)
		after = field(id, spec.List, a)
	default:
		dropped, _ := randomVersions(r, 4*id)
		b, a := randomVersions(r, 4*id+1)
		_, added := randomVersions(r, 4*id+2)
		added.Required = false
		before = field(id, spec.Struct, dropped, b)
		after = field(id, spec.Struct, a, added)
	}
	before.Required = r.IntN(2) == 0
	after.Required = before.Required && r.IntN(2) == 0
	return before, after
}

func TestMergeEqualsWritingInTheNewSchema(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		before, after := randomVersions(r, 1)
		var values []any
		for _, version := range slices.Concat(slices.Repeat([]spec.Field{before}, 20), []spec.Field{after}) {
			values = append(values, randomValue(r, version))
		}
		groups, _ := build(before, (*Writer).finishRowGroup, values[:3]...)
		pages, _ := build(before, (*Writer).Compress, values[3:20]...)
		current, _ := build(after, onePage, values[20:]...)
		want, _ := build(after, onePage, values...)
		if got, err := merge(after, groups, pages, current); !bytes.Equal(got, want) {
			t.Fatalf("seed %d: the files differ: %v", seed, err)
		}
	}
}

func TestLargeFilesHaveSeveralRowGroups(t *testing.T) {
	f := field(1, spec.Binary)
	data, file := build(f, onePage, slices.Repeat([]any{strings.Repeat("a", 1<<16)}, rowGroupBytes>>16+9)...)
	if len(file.Splits) != 2 || !bytes.Equal(must(merge(f, data)), data) {
		t.Errorf("row groups at %v, or a merge changed the file", file.Splits)
	}
}

func TestMergeRejectsBadInputs(t *testing.T) {
	f := field(1, spec.Long)
	data, _ := build(f, onePage, 1, nil)
	for _, other := range []spec.Field{field(1, spec.Int), decimal(18), required(f), required(field(2, spec.Int))} {
		if _, err := merge(other, data); !errors.Is(err, errMismatch) {
			t.Errorf("%+v: %v", other, err)
		}
	}
	if _, err := merge(f, bytes.ReplaceAll(data, []byte("streambus"), []byte("other app"))); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("another writer: %v", err)
	}
}

func nestedFile() (spec.Field, []byte) {
	f := field(1, spec.List, field(2, spec.Struct, field(3, spec.Boolean), field(4, spec.String)))
	data, _ := build(f, onePage, nil, []any{map[int]any{3: 1, 4: "text"}, nil})
	return f, data
}

func TestCorruptionNeverChangesMergedRows(t *testing.T) {
	f, data := nestedFile()
	for bit := range 8 * len(data) {
		damaged := bytes.Clone(data)
		damaged[bit/8] ^= 1 << (bit % 8)
		if merged, err := merge(f, damaged); err == nil && !bytes.Equal(merged, data) {
			t.Errorf("missed bit %d of byte %d", bit%8, bit/8)
		}
	}
}

func FuzzMerge(fuzz *testing.F) {
	f, data := nestedFile()
	fuzz.Add(data)
	fuzz.Fuzz(func(t *testing.T, data []byte) {
		if merged, err := merge(f, data); err == nil {
			must(merge(f, merged))
		}
	})
}
