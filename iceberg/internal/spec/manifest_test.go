package spec

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

func TestManifestRoundTrips(t *testing.T) {
	schema := Schema{Fields: []Field{{ID: 1, Name: TimestampColumn, Type: Type{Kind: TimestampTZ}}}}
	for _, transform := range []Transform{Unpartitioned, Hour, Day, Month, Year} {
		m, err := NewMetadata("uuid", "s3://b/t", schema, transform)
		if err != nil {
			t.Fatal(err)
		}
		partition := transform.Apply(1e15)
		columns := []ColumnStats{{ID: 3, Bytes: 4, Values: 5, Nulls: 5}, {ID: 1, Values: 5, NaNs: new(int64(0)), Lower: []byte{}, Upper: []byte{1}}}
		entries := []ManifestEntry{
			{Added, 70, 7, DataFile{Path: "a", Transform: transform, Partition: partition, Records: 5, Bytes: 9, Splits: []int64{4}, Columns: columns}},
			{Existing, 30, 3, DataFile{Path: "b", Transform: transform, Records: 2}},
			{Deleted, 70, 1, DataFile{Path: "c", Transform: transform, Records: 1}},
		}
		marker := [16]byte{1, 2, 3}
		data, f, err := EncodeManifest(Snapshot{ID: 70, Sequence: 7}, schema, m.Specs[0], entries, marker)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := f.LiveEntries(data, schema, m.Specs[0]); err != nil || !reflect.DeepEqual(got, entries[:2]) {
			t.Errorf("%s: entries %+v, %v", transform, got, err)
		}
		if got, err := f.LivePaths(data); err != nil || strings.Join(got, "") != "ab" {
			t.Errorf("%s: paths %q, %v", transform, got, err)
		}
		if f.MinSequence != 3 || !f.MayContain(partition) || !f.MayContain(PartitionValue{}) || partition.Valid && f.MayContain(transform.Apply(0)) {
			t.Errorf("%s: summary %+v", transform, f)
		}
		if _, err := f.LivePaths(data[:bytes.Index(data, marker[:])+len(marker)]); err == nil {
			t.Errorf("%s: a truncated manifest was accepted", transform)
		}
	}
}

func TestManifestListKeepsAllFields(t *testing.T) {
	want := []ManifestFile{
		{"a", 1, 2, 1, 4, 5, 6, 7, 8, 9, 10, 11, 12, &[]FieldSummary{{true, new(true), &[]byte{}, &[]byte{1}}, {}}, &[]byte{2}},
		{Path: "b", Partitions: &[]FieldSummary{}},
		{Path: "c"},
	}
	data, err := EncodeManifestList(Snapshot{}, want, [16]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Count(data, []byte("avro.codec")) != 1 {
		t.Error("the header must name its codec once")
	}
	if got, err := DecodeManifestList(data); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := DecodeManifestList(bytes.Replace(data, []byte("added_rows"), []byte("other_rows"), 1)); err == nil {
		t.Error("a list without a required field was accepted")
	}
}
