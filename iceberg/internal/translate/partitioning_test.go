package translate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestRowsGoToThePartitionsOfTheirColumns(t *testing.T) {
	f := newFixture(t, true)
	id := f.register(client.JSON, `{"properties":{"region":{"type":"string"},"id":{"type":"integer"},"tags":{"type":"array","items":{"type":"string"}}}}`)
	f.add(framed(id, `{}`))
	f.rows = nil
	f.Layout.Transform = must(spec.ResolveTransform("identity(value.region), truncate(10, value.id)", f.Layout.Schema, spec.PartitionSpec{}))
	long := `{"region":"` + strings.Repeat("x", 300) + `"}`
	tr := f.open()
	for _, value := range []string{`{"id":1,"region":"a","tags":["p","q"]}`, `{"id":-1,"region":""}`, `{"region":"b","id":"bad"}`, `{"id":9,"region":"a"}`, long} {
		expect(t, tr.Add(0, framed(id, value)), nil)
	}
	expect(t, tr.Add(0, &kafkaproto.Record{}), nil)
	var got []string
	for i, file := range f.close(tr) {
		line := fmt.Sprint(file.Transform == spec.Unpartitioned, " ", file.Partition.Tuple)
		for _, row := range f.read(f.Layout.Schema, []objstore.Content{f.rows[i]}) {
			line += " " + toJSON(row["value"])
		}
		got = append(got, line)
	}
	expect(t, strings.Join(got, "\n"), `false x61;i0; {"id":1,"region":"a","tags":["p","q"]} {"id":9,"region":"a"}
false x;i-10; {"id":-1,"region":""}
true  `+long+`
false n;n; null`)
	f.expectReasons("id")
}

func TestWideTableGetsFewFiles(t *testing.T) {
	const columns = 1000
	f := newFixture(t, true)
	var fields []string
	for i := range columns {
		fields = append(fields, fmt.Sprint("c", i), `"int"`)
	}
	r := framed(f.register(client.Avro, record("W", fields...)), strings.Repeat("\x00", columns))
	f.add(r)
	translate := func(records int, dayOf func(int) int) (files int, unpartitioned int64) {
		tr := f.open()
		for i := range records {
			r.Timestamp = kafkaproto.Timestamp(dayOf(i) * dayMillis)
			expect(t, tr.Add(0, r), nil)
		}
		for _, file := range f.close(tr) {
			files++
			records -= int(file.Records)
			if file.Transform == spec.Unpartitioned {
				unpartitioned += file.Records
			}
		}
		expect(t, records, 0)
		return files, unpartitioned
	}
	if files, _ := translate(120, func(i int) int { return i % 30 }); files > 30 {
		t.Errorf("scattered days: %d files", files)
	}
	if _, unpartitioned := translate(6*minRowsPerFile, func(i int) int { return i / minRowsPerFile }); unpartitioned > 0 {
		t.Errorf("sorted days: %d unpartitioned rows", unpartitioned)
	}
}
