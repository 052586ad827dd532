package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// testIcebergExternalCatalog commits to Iceberg's own REST servlet over a JDBC catalog, which validates and applies every update.
func testIcebergExternalCatalog(t *testing.T, serializers, python, java *driver) {
	var catalog struct{ URI string }
	noError(t, java.ask("start_catalog", fields{"dir": memoryDir(t)}, &catalog))
	registry := freePorts(t, 1)[0]
	b := startBroker(t, append(icebergFlags("file://"+memoryDir(t), registry),
		"--set", "iceberg.catalog.url="+catalog.URI, "--set", "iceberg.catalog.credential=client:s3cret")...)
	s := &icebergSite{sys: b, catalog: catalog.URI, external: true, registry: "http://" + registry, serializers: serializers}
	s.connect(t, python, java)
	t.Run("evolution", func(t *testing.T) { icebergEvolutionCases[0].run(t, *s, "schema") })
	t.Run("partitioning", s.testPartitioning)
	t.Run("column_partitioning", s.testColumnPartitioning)
	t.Run("dead_letters", s.testDeadLetters)
	t.Run("re-created_topic", s.testRecreatedTopic)
	t.Run("other_writer", func(t *testing.T) { s.testOtherWriter(t, python, java) })
}

func (s *icebergSite) testRecreatedTopic(t *testing.T) {
	old := s.createTopic(t, "again", "key_value")
	old.add(kgo.StringRecord("old"), kgo.StringRecord("older"))
	old.await()
	_, err := kadm.NewClient(old.producer).DeleteTopic(t.Context(), old.name)
	noError(t, err)
	x := s.createTopic(t, old.name, "key_value")
	x.add(kgo.StringRecord("new"))
	renamed := old // the built-in catalog gives the plain name to the latest table
	if s.external {
		renamed = x
	}
	eventually(t, "the topic has a second table", func() bool {
		for _, table := range icebergTables(t, s.readers[0]) {
			if strings.HasPrefix(table, x.name) && table != x.name {
				renamed.table = table
			}
		}
		return x.table != old.table
	})
	x.check()
	old.check()
}

// testOtherWriter makes the broker's view of the table stale. The broker must keep Java's changes, and maintain the manifests that Java wrote.
func (s *icebergSite) testOtherWriter(t *testing.T, python, java *driver) {
	x := s.createTopic(t, "shared", "key_value")
	day := time.Date(2024, 1, 2, 0, 0, 0, 0, time.UTC)
	add := func() { x.add(&kgo.Record{Timestamp: day, Value: []byte("kept")}) }
	x.add(&kgo.Record{Timestamp: day.Add(-time.Hour), Value: []byte("deleted")})
	x.await()
	add()
	noError(t, java.ask("delete", fields{"table": x.table, "where": icebergFilter{"timestamp", "<", day.UnixMicro()}}, nil))
	x.rows = x.rows[1:]
	for range 3 {
		add()
		noError(t, java.ask("rewrite_manifests", fields{"table": x.table}, nil))
		x.await()
	}
	x.awaitMerge(add)
	x.configure("iceberg.snapshot.retention.ms", "0")
	eventually(t, "snapshots expire", func() bool { return x.scan(python, x.table, icebergFilter{}).Snapshots == 1 })
	x.check()
	x.checkFilter(icebergFilter{"offset", "=", int64(1)})
}
