package compat

import "testing"

// testColumnPartitioning looks up every value of the source columns. The readers prune with their own transforms, so a row in the wrong
// partition is lost.
func (s *icebergSite) testColumnPartitioning(t *testing.T) {
	x := s.createTopic(t, "by-column", "schema")
	x.valueType = fields{"id": "long", "name": "string", "price": "decimal(20, 2)", "at": "timestamptz", "on": "date"}
	schema := avroRecord(`{"name": "id", "type": "long"}, {"name": "name", "type": ["null", "string"]},
		{"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}},
		{"name": "at", "type": {"type": "long", "logicalType": "timestamp-micros"}}, {"name": "on", "type": {"type": "int", "logicalType": "date"}}`)
	values := []string{
		`{"id": -1, "name": "é😀x", "price": "decimal:-1.28", "at": -1, "on": -1}`,
		`{"id": 34, "name": "iceberg", "price": "decimal:14.20", "at": 1510871468000001, "on": 17486}`,
		`{"id": 9007199254740993, "price": "decimal:0.00", "at": 0, "on": 0}`,
	}
	x.addTyped(x.serialize("avro", schema, values[0]), values[0])
	x.await()
	for _, c := range [][2]string{
		{"bucket(16, value.id), truncate(2, value.name), bucket(4, value.price), hour(value.at)", "bucket[16],truncate[2],bucket[4],hour"},
		{"truncate(10, value.id), bucket(8, value.name), truncate(50, value.price), month(value.on)", "truncate[10],bucket[8],truncate[50],month"},
		{"day, identity(value.name), identity(value.at), identity(value.on)", "day,identity,identity,identity"},
	} {
		x.configure("iceberg.partition.by", c[0])
		x.transform = c[1]
		eventually(t, "the table is partitioned by "+c[0], func() bool {
			return x.scan(s.readers[1], x.table, icebergFilter{"offset", "<", int64(0)}).Transform == x.transform
		})
		for _, value := range values {
			x.addTyped(x.serialize("avro", schema, value), value)
		}
		x.await()
	}
	x.configure("iceberg.table.name", "renamed")
	x.table = "renamed"
	x.check()
	x.checkLookups("value.id", "value.name", "value.price", "value.at", "value.on")
	if all, files := x.checkFilter(icebergFilter{}), x.checkFilter(icebergFilter{"value.id", "=", int64(34)}); files >= all {
		t.Errorf("a lookup prunes none of %d files", all)
	}
}
