package rest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

type registration struct {
	Subject     string
	ID, Version int
	Schema      string
}

// history holds the acknowledged registrations.
type history struct {
	mu     sync.Mutex
	all    []registration
	byNode [4]int
}

func (h *history) counts() [4]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byNode
}

// verify reads a registration from a node. It returns false if the node is unavailable, and fails the test on any other result.
func (a api) verify(r registration) bool {
	for _, path := range []string{fmt.Sprint("/schemas/ids/", r.ID), fmt.Sprintf("/subjects/%s/versions/%d", r.Subject, r.Version)} {
		status, body := a.call("GET " + path)
		if status == 0 || status == 500 {
			return false
		}
		var got registration
		if err := json.Unmarshal([]byte(body), &got); err != nil || got != r {
			a.t.Errorf("%s%s: %d %s, want %+v", a.url, path, status, body, r)
		}
	}
	return true
}

func (h *history) register(ctx context.Context, f *fixture, writer int) {
	node := 1 + writer%3
	for i := 0; ctx.Err() == nil; i++ {
		schema := avroRecord(fmt.Sprintf("W%dN%d", writer, i), "")
		status, body := f.on(node).call(fmt.Sprintf("POST /subjects/s%d/versions {%s}", i%2, schemaField(schema)))
		if status == 0 || status == 500 {
			time.Sleep(20 * time.Millisecond)
			continue
		}
		var r registration
		if err := json.Unmarshal([]byte(body), &r); err != nil || r.Schema != schema {
			f.t.Errorf("registering %s: %d %s", schema, status, body)
		}
		for other := 1; other <= 3; other++ {
			f.on(other).verify(r)
		}
		h.mu.Lock()
		h.all = append(h.all, r)
		h.byNode[node]++
		h.mu.Unlock()
	}
}

func TestConcurrentRegistrationsSurviveLeaderCrashes(t *testing.T) {
	t.Parallel()
	f := start(t, embedded.Options{Nodes: 3})
	f.run(`PUT /config {"compatibility":"NONE"} => 200`)
	var h history
	var writers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer writers.Wait()
	defer stop()
	for writer := range 6 {
		writers.Go(func() { h.register(ctx, f, writer) })
	}
	awaitProgress := func() {
		before := h.counts()
		for node := 1; node <= 3; node++ {
			testwait.Until(t, "every running node registers", func() bool { return !f.Node(node).Running() || h.counts()[node] >= before[node]+5 })
		}
	}
	crashes := 8
	if testing.Short() {
		crashes = 2
	}
	for range crashes {
		awaitProgress()
		leader := f.Node(f.awaitLeader(3))
		leader.Kill()
		awaitProgress()
		check(t, leader.Restart(t.Context()))
	}
	awaitProgress()
	stop()
	writers.Wait()
	for i, r := range h.all { // each schema is unique, so an id or version that was assigned twice fails here
		testwait.Until(t, "the node responds", func() bool { return f.on(1 + i%3).verify(r) })
	}
	t.Logf("%d registrations, %d crashes", len(h.all), crashes)
}

func TestKnownSchemasAreServedWithoutALeader(t *testing.T) {
	t.Parallel()
	f := start(t, embedded.Options{Nodes: 3, Config: map[string]string{"offsets.topic.replication.factor": "1"}})
	f.run("POST /subjects/s/versions {$int} => 200")
	leader := f.awaitLeader(1)
	survivor := f.on(1 + leader%3)
	survivor.run("GET /subjects => 200")
	f.Node(leader).Kill()
	requests := []string{"GET /schemas/ids/1 => 200", "GET /subjects/s/versions/1 => 200", "POST /subjects/s/versions {$int} => 200", "POST /subjects/s {$int} => 200"}
	if !testing.Short() { // these wait for the request timeout
		requests = append(requests, "GET /schemas/ids/2 => 50004", "GET /subjects => 50004", "POST /subjects/s/versions {$long} => 50004")
	}
	var running sync.WaitGroup
	for _, request := range requests {
		running.Go(func() { survivor.run(request) })
	}
	running.Wait()
}

func TestIDsSurviveCompaction(t *testing.T) {
	f := start(t, embedded.Options{Config: map[string]string{"log.cleaner.backoff.ms": "20", "log.retention.check.interval.ms": "20"}})
	check(t, f.createTopic(schemasTopic, "cleanup.policy=compact", "segment.ms=1", "max.compaction.lag.ms=1", "delete.retention.ms=1"))
	f.run(`
		PUT /v1/owner => 200
		POST /subjects/kept/versions {$int} => 200
		POST /subjects/gone/versions {$long} => 200 "id":2,
		DELETE /subjects/gone => 200
		DELETE /subjects/gone?permanent=true => 200`)
	testwait.Until(t, "the subject's records and their tombstones are compacted", func() bool {
		f.run(`PUT /config {"compatibility":"FULL"} => 200`)
		return !slices.ContainsFunc(f.records(), func(r *kgo.Record) bool { return strings.Contains(string(r.Key), `"gone"`) })
	})
	check(t, f.Node(1).Restart(t.Context()))
	f.run(`
		GET /subjects?deleted=true => 200 ["kept"]
		POST /subjects/new/versions {$string} => 200 "id":3,`)
}

func TestIDsSurviveLinkSwitch(t *testing.T) {
	source := start(t, embedded.Options{})
	standby := start(t, embedded.Options{})
	source.run("POST /subjects/kept/versions {$int} => 200")
	link := func(req operations.LinkRequest) (*operations.LinkAnswer, error) {
		req.Name = "pair"
		return operations.AskLink(t.Context(), operations.Target{Bootstrap: standby.Addrs()}, req)
	}
	_, err := link(operations.LinkRequest{
		Op: "create", Source: &operations.LinkAccess{Bootstrap: source.Addrs()}, Back: &operations.LinkAccess{Bootstrap: standby.Addrs()}, Settings: operations.LinkSettings{From: source.Addrs()},
	})
	check(t, err)
	awaitID := func(f *fixture, id string) {
		testwait.Until(t, "the schema is mirrored", func() bool {
			status, _ := f.call("GET /schemas/ids/" + id)
			return status == 200
		})
	}
	awaitID(standby, "1")
	standby.run("POST /subjects/new/versions {$string} => 50301 link")
	source.run(`
		POST /subjects/gone/versions {$long} => 200 "id":2,
		DELETE /subjects/gone => 200
		DELETE /subjects/gone?permanent=true => 200`)
	testwait.Until(t, "the link switches", func() bool {
		_, _ = link(operations.LinkRequest{Op: "switch", MaxLag: 1000, HoldMillis: 10_000}) // a failed attempt is repeated
		status, err := link(operations.LinkRequest{Op: "describe"})
		return err == nil && status.Links[0].State == "leading"
	})
	standby.run(`POST /subjects/new/versions {$string} => 200 "id":3,`)
	source.run("POST /subjects/other/versions {$bytes} => 50301 link")
	awaitID(source, "3")
}

func TestTopicRestoreFillsProtectedTopics(t *testing.T) {
	f := start(t, embedded.Options{})
	record := operations.CopiedRecord{Key: []byte(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}`), Value: []byte(schemaFields.Replace(`{"id":7,$int}`))}
	owned := map[string]string{"schema.registry.owner": "streambus", "cleanup.policy": "compact"}
	for topic, configs := range map[string]map[string]string{schemasTopic: owned, "renamed": owned, "validated": {"confluent.value.schema.validation": "true"}} {
		filler, err := operations.CreateAndFill(t.Context(), operations.Target{Bootstrap: f.Addrs()}, topic, 1, -1, configs)
		check(t, err)
		check(t, filler.Write(t.Context(), record), filler.Close(t.Context()))
	}
	testwait.Until(t, "validation applies again", func() bool {
		return errors.Is(f.produce(&kgo.Record{Topic: "validated", Value: record.Value}), kerr.InvalidRecord)
	})
	f.run(`
		POST /subjects/s/versions {$long} => 42205 adopt
		PUT /v1/owner => 200
		POST /subjects/s/versions {$long} => 200 "id":8,`)
}
