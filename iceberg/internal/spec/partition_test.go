package spec

import (
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"
)

func integer(n int64) Datum { return Datum{Valid: true, Int: n} }

func text(s string) Datum { return Datum{Valid: true, Bytes: []byte(s)} }

func decimal(n int64) Datum { return Datum{Valid: true, Bytes: twosComplement(big.NewInt(n), 0)} }

func micros(rfc3339 string) Datum {
	at, err := time.Parse(time.RFC3339, rfc3339)
	if err != nil {
		panic(err)
	}
	return integer(at.UnixMicro())
}

func days(date string) Datum { return integer(micros(date+"T00:00:00Z").Int / 1e6 / secondsPerDay) }

// The values are those of appendix B of the Iceberg table specification.
func TestHashMatchesTheSpecification(t *testing.T) {
	for _, c := range []struct {
		kind  Kind
		value Datum
		want  int32
	}{
		{Int, integer(34), 2017239379},
		{Long, integer(34), 2017239379},
		{Decimal, decimal(1420), -500754589},
		{Date, days("2017-11-16"), -653330422},
		{Time, micros("1970-01-01T22:31:08Z"), -662762989},
		{Timestamp, micros("2017-11-16T22:31:08Z"), -2047944441},
		{Timestamp, micros("2017-11-16T22:31:08.000001Z"), -1207196810},
		{TimestampTZ, micros("2017-11-16T14:31:08-08:00"), -2047944441},
		{String, text("iceberg"), 1210000089},
		{UUID, text("\xf7\x9c\x3e\x09\x67\x7c\x4b\xbd\xa4\x79\x3f\x34\x9c\xb7\x85\xe7"), 1488055340},
		{Fixed, text("\x00\x01\x02\x03"), -188683207},
		{Binary, text("\x00\x01\x02\x03"), -188683207},
	} {
		if got := int32(hash(c.kind, c.value)); got != c.want {
			t.Errorf("%s %v: got %d, want %d", Type{Kind: c.kind}, c.value, got, c.want)
		}
	}
}

func TestTransformResults(t *testing.T) {
	unrepresentable := Datum{Int: -1}
	for _, c := range []struct {
		transform   string
		kind        Kind
		value, want Datum
	}{
		// The examples of the specification.
		{"truncate[10]", Int, integer(1), integer(0)},
		{"truncate[10]", Int, integer(-1), integer(-10)},
		{"truncate[10]", Long, integer(-1), integer(-10)},
		{"truncate[50]", Decimal, decimal(1065), decimal(1050)},
		{"truncate[3]", String, text("iceberg"), text("ice")},
		{"truncate[3]", Binary, text("\x01\x02\x03\x04\x05"), text("\x01\x02\x03")},

		{"truncate[2]", String, text("é😀x"), text("é😀")},
		{"truncate[9]", String, text("é"), text("é")},
		{"truncate[50]", Decimal, decimal(-101), decimal(-150)},
		{"truncate[50]", Decimal, decimal(-9999), unrepresentable},
		{"truncate[10]", Int, integer(math.MinInt32), unrepresentable},
		{"truncate[10]", Long, integer(math.MinInt64), unrepresentable},
		{"bucket[100]", Int, integer(34), integer(79)},
		{"bucket[100]", Decimal, decimal(1420), integer(59)}, // the hash is negative
		{"bucket[100]", String, Datum{}, Datum{}},
		{"identity", String, text(strings.Repeat("x", maxPartitionBytes+1)), unrepresentable},
		{"year", Date, days("2017-11-16"), integer(47)},
		{"month", Date, days("2017-11-16"), integer(574)},
		{"month", Date, days("1969-12-31"), integer(-1)},
		{"day", Date, days("1969-12-31"), integer(-1)},
		{"year", Timestamp, integer(-1), integer(-1)},
		{"month", Timestamp, micros("1969-01-01T00:00:00Z"), integer(-12)},
		{"day", Timestamp, integer(-1), integer(-1)},
		{"hour", TimestampTZ, micros("1969-12-31T23:00:00Z"), integer(-1)},
		{"hour", TimestampTZ, micros("2017-11-16T22:31:08Z"), integer(419686)},
		{"hour", TimestampTZ, integer(math.MaxInt64), unrepresentable},
	} {
		bound, err := newTerm(c.transform, source{Field: Field{Type: Type{Kind: c.kind, Precision: 4, Scale: 2}}})
		if err != nil {
			t.Fatal(err)
		}
		got, ok := bound.apply(c.value)
		if !ok {
			got = unrepresentable
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s of %s %v: got %v, want %v", c.transform, bound.source.Type, c.value, got, c.want)
		}
	}
}

func TestColumnPartitionsRoundTripThroughManifests(t *testing.T) {
	for _, c := range []struct {
		column             Type
		outside, low, high Datum
		bounds             string
	}{
		{Type{Kind: Boolean}, integer(0), integer(1), integer(1), "01 01"},
		{Type{Kind: Int}, integer(-3), integer(-2), integer(1), "feffffff 01000000"},
		{Type{Kind: Long}, integer(math.MinInt64), integer(-1), integer(1), "ffffffffffffffff 0100000000000000"},
		{Type{Kind: Date}, integer(math.MinInt32), integer(-1), integer(math.MaxInt32), "ffffffff ffffff7f"},
		{Type{Kind: Time}, integer(0), integer(1), integer(256), "0100000000000000 0001000000000000"},
		{Type{Kind: Timestamp}, integer(2), integer(math.MinInt64), integer(-1), "0000000000000080 ffffffffffffffff"},
		{Type{Kind: TimestampTZ}, integer(0), integer(1), integer(math.MaxInt64), "0100000000000000 ffffffffffffff7f"},
		{Type{Kind: Decimal, Precision: 38, Scale: 2}, decimal(-129), decimal(-128), decimal(128), "80 0080"},
		{Type{Kind: String}, text("ü"), text(""), text("é;"), " c3a93b"},
		{Type{Kind: Binary}, text("\xff"), text(""), text("\x80"), " 80"},
		{Type{Kind: Fixed, Length: 2}, text("zz"), text("ab"), text("cd"), "6162 6364"},
	} {
		schema := Schema{Fields: []Field{{ID: 1, Name: "a b", Type: c.column}, {ID: 2, Name: "id", Type: Type{Kind: Int}}}}
		transform, err := ResolveTransform("bucket(4, id), identity(a b)", schema, PartitionSpec{})
		check(t, err)
		m, err := NewMetadata("uuid", "s3://b/t", schema, transform)
		check(t, err)
		p, err := NewPartitioner(transform, schema)
		check(t, err)
		partitionOf := func(v Datum) PartitionValue {
			value, _ := p.Partition([]Datum{integer(34), v})
			return value
		}
		var entries []ManifestEntry
		for _, v := range []Datum{c.high, {}, c.low} {
			entries = append(entries, ManifestEntry{Added, 1, 1, DataFile{Path: "a", Transform: transform, Partition: partitionOf(v), Records: 1}})
		}
		data, f, err := EncodeManifest(Snapshot{ID: 1, Sequence: 1}, schema, m.Specs[0], entries, [16]byte{1})
		check(t, err)
		if c.column.Kind == Int {
			schema.Fields[0].Type.Kind = Long // a promotion changes no partition
		}
		if got, err := f.LiveEntries(data, schema, m.Specs[0]); err != nil || !reflect.DeepEqual(got, entries) {
			t.Errorf("%s: got %+v, %v, want %+v", c.column, got, err, entries)
		}
		if s := (*f.Partitions)[1]; fmt.Sprintf("%x %x", *s.Lower, *s.Upper) != c.bounds || !s.ContainsNull {
			t.Errorf("%s: bounds %x %x, want %s", c.column, *s.Lower, *s.Upper, c.bounds)
		}
		if !f.MayContain(partitionOf(c.low)) || !f.MayContain(partitionOf(c.high)) || !f.MayContain(partitionOf(Datum{})) || f.MayContain(partitionOf(c.outside)) {
			t.Errorf("%s: MayContain disagrees with the bounds", c.column)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func topLevelSchema() Schema {
	timestamp := Type{Kind: TimestampTZ}
	return Schema{Fields: []Field{
		{ID: 1, Name: MetadataColumn, Required: true, Type: Type{Kind: Struct, Fields: []Field{{ID: 2, Name: TimestampColumn, Type: timestamp}}}},
		{ID: 3, Name: TimestampColumn, Type: timestamp},
		{ID: 4, Name: "a", Type: Type{Kind: Struct, Fields: []Field{{ID: 5, Name: "b", Type: Type{Kind: String}}}}},
		{ID: 6, Name: "a_b", Type: Type{Kind: String}},
		{ID: 7, Name: "tags", Type: Type{Kind: List, Fields: []Field{{ID: 8, Name: "element", Type: Type{Kind: String}}}}},
	}}
}

func TestResolveTransform(t *testing.T) {
	for partitionBy, want := range map[string]string{
		"none":                                "none <nil>",
		"hour":                                "hour <nil>",
		"day, month(_kafka.timestamp)":        "day <nil>",
		"day(timestamp)":                      "day:3 <nil>",
		"day,truncate( 2 , a.b )":             "day:2,truncate[2]:5 <nil>",
		"day, identity(missing)":              "day identity(missing) has no effect: the table has no such column",
		"identity(tags.element)":              "none identity(tags.element) has no effect",
		"year(a_b), bucket(8, a.b)":           "bucket[8]:5 year(a_b) has no effect: year does not apply to column a_b of type string",
		"identity(a)":                         "none identity(a) has no effect: identity does not apply",
		"week":                                "none expected none, or a list",
		"day,":                                "none expected none, or a list",
		"bucket(a_b)":                         "none expected none, or a list",
		"identity(3, a_b)":                    "none expected none, or a list",
		"bucket(0, a_b)":                      "none the number of bucket",
		"day, hour":                           "none day and hour are redundant",
		"day(a),day(b),day(c),day(d),day(e) ": "none at most 4",
	} {
		if got := fmt.Sprintln(ResolveTransform(partitionBy, topLevelSchema(), PartitionSpec{})); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", partitionBy, got, want)
		}
	}
}

func TestPartitionFieldsHaveUniqueNamesAndFollowRenames(t *testing.T) {
	schema := topLevelSchema()
	m, err := NewMetadata("uuid", "s3://b/t", schema, Day)
	check(t, err)
	s, err := m.EnsureSpec("identity:5,day:2,day:3,identity:6")
	check(t, err)
	const want = "{1 [{5 1001 _kafka_column_a_b_identity identity} {2 1000 _kafka_timestamp_day day} " +
		"{3 1002 _kafka_column_timestamp_day day} {6 1003 _kafka_column_a_b_identity_2 identity}]}"
	if got := fmt.Sprint(s); got != want {
		t.Errorf("got %s", got)
	}
	schema.Fields[1].Name = "renamed"
	if got, err := ResolveTransform("day(timestamp)", schema, s); got != "day:3" || err != nil {
		t.Errorf("after the rename: %s, %v", got, err)
	}
}
