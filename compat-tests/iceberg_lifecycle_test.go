package compat

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

// icebergStatus is part of the output of `streambus iceberg status`.
type icebergStatus struct {
	State, Location           string
	Records, DeadLetters, Lag int
	Gaps                      []struct{ Kind string }
}

// awaitStatus waits until the topic's running table has exactly the expected numbers of rows and dead letters.
func (x *icebergTopic) awaitStatus() icebergStatus {
	x.t.Helper()
	var all []icebergStatus
	eventually(x.t, fmt.Sprintf("%s has %d rows and %d dead letters", x.name, len(x.rows), len(x.deadLetters)), func() bool {
		all = nil
		out, err := commandAt(x.site.sys, "iceberg status -o json "+x.name)
		return err == nil && json.Unmarshal([]byte(out), &all) == nil &&
			all[0].State == "running" && all[0].Lag == 0 && all[0].Records == len(x.rows) && all[0].DeadLetters == len(x.deadLetters)
	})
	return all[0]
}

func (x *icebergTopic) register(fields string) (id int) {
	registry, err := sr.NewClient(sr.URLs(x.site.registry))
	noError(x.t, err)
	eventually(x.t, "the schema is registered", func() bool {
		schema, err := registry.CreateSchema(x.t.Context(), x.name+"-value", sr.Schema{Schema: avroRecord(fields)})
		id = schema.ID
		return err == nil
	})
	return id
}

const numberField = `{"name": "n", "type": "long"}`

// numberRecord has an Avro value of longs, the first of which selects the partition.
func numberRecord(schemaID int, numbers ...int64) *kgo.Record {
	value := binary.BigEndian.AppendUint32([]byte{0}, uint32(schemaID))
	for _, n := range numbers {
		value = binary.AppendVarint(value, n)
	}
	return &kgo.Record{Partition: int32(numbers[0] % icebergPartitions), Value: value}
}

// TestIcebergTablesOfEarlierReleasesContinue upgrades and rolls back a broker.
func TestIcebergTablesOfEarlierReleasesContinue(t *testing.T) {
	parallel(t)
	before := programBefore(t)
	registry := freePorts(t, 1)[0]
	b := newBroker(t, icebergFlags("file://"+memoryDir(t), registry)...)
	b.program = before
	b.start()
	s := &icebergSite{sys: b, catalog: builtInCatalog(b), registry: "http://" + registry}
	s.connect(t, startIcebergDriver(t, "python"))
	raw := s.createTopic(t, "raw.v1", "key_value")
	typed := s.createTopic(t, "typed", "schema")
	typed.valueType = fields{"n": "long"}
	id := typed.register(numberField)
	locations := map[*icebergTopic]string{}
	add := func(n int64) {
		raw.add(numberRecord(id, n))
		typed.addTyped(numberRecord(id, n), fmt.Sprintf(`{"n": %d}`, n))
		typed.addDeadLetters(kgo.StringRecord("no schema"))
	}
	for turn, next := range []string{program, before, program, ""} {
		for n := range int64(icebergPartitions) {
			add(int64(10*turn) + n)
		}
		for _, x := range []*icebergTopic{raw, typed} {
			status := x.awaitStatus()
			if turn == 0 {
				locations[x] = status.Location
			}
			if status.Location != locations[x] || len(status.Gaps) > 0 {
				t.Fatalf("turn %d: %+v, want the table at %s without gaps", turn, status, locations[x])
			}
			x.check()
		}
		if next == "" {
			break
		}
		if turn == 0 {
			raw.configure("iceberg.commit.interval.ms", "3600000") // the next release begins with a backlog
			typed.configure("iceberg.mode", "disabled")
		}
		add(int64(10*turn) + 5)
		b.stop()
		b.program = next
		b.start()
		raw.configure("iceberg.commit.interval.ms", "100")
		typed.configure("iceberg.mode", "schema")
	}
	if out := mustAt(t, b, "iceberg replay typed -o json"); !strings.Contains(out, fmt.Sprintf(`"rejected": %d`, len(typed.deadLetters))) {
		t.Errorf("the replay has not read the dead letters of both releases: %s", out)
	}
	typed.awaitStatus()
	typed.check()
}

// TestIcebergReplayIsExactlyOnceUnderKills kills the committer before each of a replay's commits takes effect, and then lets that commit arrive.
func TestIcebergReplayIsExactlyOnceUnderKills(t *testing.T) {
	parallel(t)
	notKafka(t)
	python := startIcebergDriver(t, "python")
	f := startIcebergFaults(t, "schema")
	x := f.topic
	x.configure("iceberg.snapshot.retention.ms", "3600000")
	x.valueType = fields{"n": "long"}
	id := x.register(numberField)
	x.addTyped(numberRecord(id, 0), `{"n": 0}`)
	x.addDeadLetters(kgo.StringRecord("no schema"))
	for i, commit := range []func(*http.Request) bool{isDeadLetterCommit, isTableCommit} {
		var rows []fields
		for n := range int64(6) {
			x.addDeadLetters(numberRecord(id+1+i, n))
			rows = append(rows, x.deadLetters[len(x.deadLetters)-1])
			rows[n]["value"] = fields{"n": n}
		}
		x.awaitStatus()
		if next := x.register(fmt.Sprintf(`{"name": "n", "type": "long", "default": %d}`, i)); next != id+1+i {
			t.Fatalf("the schema has the id %d", next)
		}
		leaders, _ := f.cluster.healthy(x.name)
		release := f.holdAfter(commit, func() { mustAt(t, f.cluster, "iceberg replay --max-wait 0 "+x.name) })
		f.cluster.node(leaders[0]).kill9()
		f.cluster.awaitLeadersOtherThan(leaders[0], x.name)
		release()
		x.rows = append(x.rows, rows...)
		x.deadLetters = x.deadLetters[:1]
		x.awaitStatus()
		f.cluster.node(leaders[0]).start()
		f.cluster.whole()
		mustAt(t, f.cluster, "iceberg replay "+x.name)
	}
	x.awaitStatus()
	x.site.connect(t, python)
	x.check()
}

// TestIcebergTableContinuesAfterADisaster restores a broker that was killed, and then starts the original again.
func TestIcebergTableContinuesAfterADisaster(t *testing.T) {
	parallel(t)
	notKafka(t)
	java := startIcebergDriver(t, "java")
	t.Run("built-in catalog", func(t *testing.T) { testIcebergTakeOver(t, java, program, "") })
	t.Run("original of the previous release", func(t *testing.T) { testIcebergTakeOver(t, java, programBefore(t), "") })
	t.Run("external catalog", func(t *testing.T) {
		var catalog struct{ URI string }
		noError(t, java.ask("start_catalog", fields{"dir": memoryDir(t)}, &catalog))
		testIcebergTakeOver(t, java, program, catalog.URI)
	})
}

func testIcebergTakeOver(t *testing.T, reader *driver, originalProgram, externalCatalog string) {
	store := "file://" + t.TempDir()
	flags := []string{
		"--set", "iceberg.warehouse.url=file://" + memoryDir(t),
		"--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "backup.interval.ms=5000", "--set", "remote.log.storage.url=" + store,
	}
	if externalCatalog != "" {
		flags = append(flags, "--set", "iceberg.catalog.url="+externalCatalog, "--set", "iceberg.catalog.credential=client:s3cret")
	}
	siteOf := func(b *broker) *icebergSite {
		if externalCatalog != "" {
			return &icebergSite{sys: b, catalog: externalCatalog, external: true}
		}
		return &icebergSite{sys: b, catalog: builtInCatalog(b)}
	}
	original := newBroker(t, flags...)
	original.program = originalProgram
	original.start()
	old := siteOf(original).createTopic(t, "orders", "key_value")
	old.add(kgo.StringRecord("only in the table"), kgo.StringRecord("restored"))
	table := old.awaitStatus()
	mustAt(t, original, "topic delete-records orders --offset 0:1")
	backedUp := time.Now().Add(time.Second)
	awaitRestorePointAfter(t, store, backedUp)

	restored := prepareBroker(t, 1, flags...)
	if out := restored.mustRun("backup", "restore", store, "--data-dir", restored.dir); !strings.Contains(out, "iceberg take-over --all") {
		t.Errorf("the restore does not name the next step: %s", out)
	}
	old.add(kgo.StringRecord("after the restore point"))
	old.awaitStatus()
	original.kill9()
	restored.start()
	x := *old
	x.site = siteOf(restored)
	x.producer = x.newProducer()
	x.rows = slices.Clone(old.rows)
	x.add(kgo.StringRecord("before the take-over"))
	mustAt(t, restored, "iceberg take-over --all --yes --timeout 5m")
	x.add(kgo.StringRecord("after the take-over"))
	if status := x.awaitStatus(); status.Location != table.Location || len(status.Gaps) != 1 || status.Gaps[0].Kind != "truncated" {
		t.Errorf("got %+v, want the table at %s with one gap", status, table.Location)
	}

	original.start()
	old.add(kgo.StringRecord("from the original"))
	eventually(t, "the original gives up the table", func() bool {
		out, _ := commandAt(original, "iceberg status orders")
		return strings.Contains(out, "belongs to another cluster")
	})
	x.site.connect(t, reader)
	x.check()
}
