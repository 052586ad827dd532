package compat

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func icebergFlags(warehouse, registry string) []string {
	return []string{"--set", "iceberg.warehouse.url=" + warehouse, "--set", "schema.registry.listener=" + registry}
}

func builtInCatalog(b *broker) string { return "http://" + b.admin + "/iceberg" }

// TestIcebergReaders has serial subtests, which share the readers' processes.
func TestIcebergReaders(t *testing.T) {
	parallel(t)
	notKafka(t)
	readers := []*driver{startIcebergDriver(t, "python"), startIcebergDriver(t, "java")}
	if os.Getenv("COMPAT_FULL") != "" {
		readers = append(readers, startIcebergDriver(t, "spark"))
	}
	registry := freePorts(t, 1)[0]
	b := startBroker(t, icebergFlags("file://"+memoryDir(t), registry)...)
	s := &icebergSite{sys: b, catalog: builtInCatalog(b), registry: "http://" + registry, serializers: startIcebergDriver(t, "serializers")}
	s.connect(t, readers...)
	t.Run("key_value", s.testKeyValue)
	t.Run("transactions", s.testTransactions)
	t.Run("partitioning", s.testPartitioning)
	t.Run("column_partitioning", s.testColumnPartitioning)
	t.Run("dead_letters", s.testDeadLetters)
	t.Run("re-created_topic", s.testRecreatedTopic)
	t.Run("duckdb", s.testDuckDB)
	for _, c := range slices.Concat(icebergTypeCases, icebergEvolutionCases) {
		t.Run(c.topic, func(t *testing.T) { c.run(t, *s, "schema") })
	}
	t.Run("login", func(t *testing.T) { testIcebergLogin(t, readers) })
	t.Run("external", func(t *testing.T) { testIcebergExternalCatalog(t, s.serializers, readers[0], readers[1]) })
}

func (s *icebergSite) testKeyValue(t *testing.T) {
	x := s.createTopic(t, "key-value.V1", "key_value")
	x.add(
		&kgo.Record{Key: []byte("tombstone")},
		&kgo.Record{Key: []byte{}, Value: []byte{}},
		&kgo.Record{Partition: 1, Value: []byte{0, 0xff}, Headers: []kgo.RecordHeader{{Key: "é", Value: []byte{0x80}}, {Key: "é"}, {Value: []byte{}}}},
		// Bounds are truncated, and this upper bound cannot be rounded up.
		&kgo.Record{Partition: 2, Key: bytes.Repeat([]byte{0xff}, 100), Value: bytes.Repeat([]byte("long"), 1000)},
	)
	x.check()
	x.checkLookups("partition", "offset", "key", "value")
	x.awaitMerge(func() { // the merged file has several pages in flat and in repeated columns
		records := make([]*kgo.Record, 300)
		for i := range records {
			records[i] = &kgo.Record{Partition: int32(i % icebergPartitions), Key: fmt.Append(nil, i), Value: bytes.Repeat([]byte{byte(i)}, 3*i)}
			records[i].Headers = slices.Repeat([]kgo.RecordHeader{{Key: "h", Value: fmt.Appendf(nil, "%0200d", len(x.rows)+i)}}, i%3)
		}
		x.add(records...)
	})
	x.check()
	x.checkFilter(icebergFilter{"offset", ">=", int64(950)})
	x.checkFilter(icebergFilter{"key", "=", "hex:" + strings.Repeat("ff", 100)})
}

func (s *icebergSite) testTransactions(t *testing.T) {
	x := s.createTopic(t, "transactions", "key_value")
	producer := x.newProducer(kgo.TransactionalID("writer"))
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
		noError(t, producer.BeginTransaction())
		pending := x.produce(producer, kgo.StringRecord("first"), kgo.StringRecord("second"))
		blocked := x.produce(x.producer, kgo.StringRecord("beyond the last stable offset"))
		x.add(&kgo.Record{Partition: 1, Value: []byte("proves that a round has run")})
		x.check()
		noError(t, producer.EndTransaction(t.Context(), commit))
		x.rows = append(x.rows, blocked...)
		if commit {
			x.rows = append(x.rows, pending...)
		}
	}
	x.check()
}

func (s *icebergSite) testPartitioning(t *testing.T) {
	x := s.createTopic(t, "partitioning", "key_value")
	newYear := time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	times := []time.Time{time.UnixMilli(-1), time.UnixMilli(0), newYear.Add(-time.Millisecond), newYear, newYear.Add(time.Hour), newYear.AddDate(0, 1, 28)}
	for _, unit := range []string{"day", "hour", "none", "month", "year", "day"} {
		x.configure("iceberg.partition.by", unit)
		x.transform = strings.TrimSuffix(unit, "none")
		for _, at := range times {
			x.add(&kgo.Record{Timestamp: at, Value: []byte(unit)})
		}
		eventually(t, "the table is partitioned by "+unit, func() bool {
			x.await()
			return x.scan(s.readers[1], x.table, icebergFilter{"offset", "<", int64(0)}).Transform == x.transform
		})
	}
	x.check()
	x.checkLookups("timestamp")
	all := x.checkFilter(icebergFilter{})
	for _, where := range []icebergFilter{{"timestamp", "<", newYear.UnixMicro()}, {"timestamp", ">=", newYear.UnixMicro()}, {"offset", "<", int64(3)}} {
		if files := x.checkFilter(where); files >= all {
			t.Errorf("%v prunes none of %d files", where, all)
		}
	}
}

func (s *icebergSite) testDeadLetters(t *testing.T) {
	x := s.createTopic(t, "rejects", "schema")
	x.valueType = fields{"name": "string"}
	valid := x.serialize("avro", avroRecord(`{"name": "name", "type": "string"}`), `{"name": "Ada"}`).Value
	x.addTyped(kgo.SliceRecord(valid), `{"name": "Ada"}`)
	x.addDeadLetters(
		&kgo.Record{Key: []byte("k"), Value: []byte("no schema"), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}}},
		kgo.SliceRecord([]byte{}),
		kgo.StringRecord("\x00\x00\x0f\x00\x00unknown schema id"),
		kgo.SliceRecord(valid[:len(valid)-1]),
	)
	x.addTyped(kgo.SliceRecord(valid), `{"name": "Ada"}`)
	x.check()
}

func (s *icebergSite) testDuckDB(t *testing.T) {
	x := s.createTopic(t, "sales", "schema")
	for _, value := range []string{`{"city": "Oslo", "n": 2}`, `{"city": "Lima", "n": 3}`, `{"city": "Oslo", "n": 5}`} {
		x.addTyped(x.serialize("avro", avroRecord(`{"name": "city", "type": "string"}, {"name": "n", "type": "int"}`), value), value)
	}
	x.await()
	var got struct{ Rows any }
	noError(t, s.readers[0].ask("duckdb", fields{"table": x.table, "query": "SELECT value.city, sum(value.n) FROM sales GROUP BY 1 ORDER BY 1"}, &got))
	if want := `[["Lima",3],["Oslo",7]]`; formatNotation(t, got.Rows) != want {
		t.Errorf("got %v, want %s", got.Rows, want)
	}
}

// testIcebergLogin also covers S3: the readers get its endpoint and region from the catalog.
func testIcebergLogin(t *testing.T, readers []*driver) {
	b, _ := prepareWithUsers(t, []string{"alice"}, "super.users=User:ANONYMOUS", "iceberg.warehouse.url="+startMockS3(t).url)
	b.env = mockS3Environment()
	b.start()
	s := &icebergSite{sys: b, catalog: builtInCatalog(b), user: "alice"}
	x := s.createTopic(t, "orders", "key_value")
	hidden := s.createTopic(t, "salaries", "key_value")
	x.add(kgo.StringRecord("visible"))
	hidden.add(kgo.StringRecord("hidden"))
	reading := func(topics ...string) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:alice").AllowHosts("*").Topics(topics...).ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)
	}
	admin := kadm.NewClient(x.producer)
	_, err := admin.CreateACLs(t.Context(), reading(x.name, hidden.name))
	noError(t, err)
	hidden.await()
	_, err = admin.DeleteACLs(t.Context(), reading(hidden.name))
	noError(t, err)
	awaitACLs(t, openWire(t, b.addr), 1)
	s.connect(t, readers...)
	x.check()
	for _, d := range readers {
		if tables := icebergTables(t, d); !slices.Equal(tables, []string{x.table}) {
			t.Errorf("%s lists %q", d.client.Name, tables)
		}
		if err := d.ask("scan", fields{"table": hidden.table, "where": icebergFilter{}}, nil); !strings.Contains(fmt.Sprint(err), "Forbidden") {
			t.Errorf("scan without an ACL: %v", err)
		}
		if err := d.ask("open", fields{"uri": s.catalog, "user": s.user, "password": "wrong"}, nil); !strings.Contains(fmt.Sprint(err), "uthorized") {
			t.Errorf("wrong password: %v", err)
		}
	}
}

func icebergTables(t *testing.T, d *driver) []string {
	t.Helper()
	var got struct{ Tables []string }
	noError(t, d.ask("tables", nil, &got))
	return got.Tables
}
