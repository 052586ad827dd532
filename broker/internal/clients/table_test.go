package clients

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/kafkaproto"
)

const start = monotime.Instant(time.Hour)

func keyOf(id, host string) Key { return Key{ID: id, Host: host, Principal: "User:app"} }

// visit is a connection that writes one batch and closes.
func visit(t *Table, key Key, bytes int, now monotime.Instant) {
	c := t.Attach(key, true, now)
	c.Connected()
	c.Requested(now)
	c.Wrote("orders", Batch{Bytes: bytes, Records: 1, Acks: 1})
	c.Detach(true, now)
}

func list(t *Table, r clientlist.Request, now monotime.Instant) clientlist.Response {
	return t.List(&r, 1, now)
}

func TestRatesFollowTheLoad(t *testing.T) {
	table := NewTable(1 << 20)
	c := table.Attach(keyOf("app", "10.0.0.1"), true, start)
	now := start
	run := func(seconds, bytes int) clientlist.Client {
		for range seconds {
			now = now.Add(time.Second)
			c.Requested(now)
			c.Wrote("orders", Batch{Bytes: bytes, Records: 10, Codec: kafkaproto.CodecZstd, Acks: -1})
			table.Sweep(now)
		}
		return list(table, clientlist.Request{}, now).Clients[0]
	}
	if got := run(5, 1000); got.WriteByteRate != 1000 || got.RequestRate != 1 || got.Writes[0].RecordRate != 10 || got.Writes[0].BatchBytes != 1000 {
		t.Errorf("a new client: %+v", got)
	}
	got := run(31, 50)
	if w := got.Writes[0]; got.WriteByteRate != 50 || w.Bytes != 5*1000+31*50 || !slices.Equal(w.Acks, []string{"all"}) || !slices.Equal(w.Codecs, []string{"zstd"}) {
		t.Errorf("after the load has dropped: %+v", got)
	}
}

func TestEverythingExpiresExceptConnectedClients(t *testing.T) {
	table := NewTable(1 << 20)
	visit(table, keyOf("job", "10.0.0.1"), 100, start)
	c := table.Attach(keyOf("idle", "10.0.0.1"), true, start)
	for i := range 20 {
		c.Read(fmt.Sprint("topic-", i), 0)
	}
	c.Failed(clientlist.Error{Code: "INVALID_RECORD"}, start)
	c.Throttled(time.Second, start)
	now := start.Add(clientlist.Retention - time.Second)
	table.Sweep(now)
	got := list(table, clientlist.Request{Order: "id"}, now).Clients
	if len(got) != 2 || len(got[0].Reads) != 20 || len(got[0].Errors) != 1 || got[0].ThrottleMs != 1000 || got[1].Connections != 0 || got[1].Writes[0].Bytes != 100 {
		t.Fatalf("within the retention: %+v", got)
	}
	now = now.Add(markInterval)
	table.Sweep(now)
	got = list(table, clientlist.Request{}, now).Clients
	if len(got) != 1 || got[0].ID != "idle" || len(got[0].Reads)+len(got[0].Errors) > 0 || got[0].ThrottleMs != 0 {
		t.Errorf("after the retention: %+v", got)
	}
	if table.topicBytes.Load() != 0 || table.departedBytes.Load() != 0 || len(table.departed) != 0 {
		t.Errorf("still charged: %d and %d bytes", table.topicBytes.Load(), table.departedBytes.Load())
	}
}

func TestThrowAwayIDsAddUpAndDisplaceNoRealClient(t *testing.T) {
	const host, flood = "10.0.0.1", 10_000
	table := NewTable(1 << 20)
	table.Attach(keyOf("connected", host), true, start)
	visit(table, keyOf("job", host), 5000, start)
	crashing := table.Attach(keyOf("crashing", host), true, start)
	crashing.Failed(clientlist.Error{Code: "TOPIC_AUTHORIZATION_FAILED"}, start)
	crashing.Detach(true, start)
	visit(table, keyOf("elsewhere", "10.0.0.2"), 1, start)
	for i := range flood {
		visit(table, keyOf(fmt.Sprint("producer-", i), host), 100, start)
	}
	now := start.Add(10 * time.Second)
	resp := list(table, clientlist.Request{}, now)
	if len(resp.Clients) != maxDeparted+3 || resp.Truncated || len(resp.Gaps) > 0 {
		t.Fatalf("%d clients, truncated %v, gaps %v", len(resp.Clients), resp.Truncated, resp.Gaps)
	}
	const folded = flood - (maxDeparted - 2)
	if first := resp.Clients[0]; !first.OtherIDs || first.Host != host || first.Writes[0].Bytes != folded*100 || first.ConnectionRate != folded/10.0 {
		t.Errorf("the first client is %+v", first)
	}
	for _, id := range []string{"connected", "job", "crashing", "elsewhere"} {
		if len(list(table, clientlist.Request{ID: &id}, now).Clients) != 1 {
			t.Errorf("%s is not listed", id)
		}
	}
	if hosts := list(table, clientlist.Request{ByHost: true}, now).Clients; len(hosts) != 2 || hosts[0].Writes[0].Bytes != flood*100+5000 {
		t.Errorf("by host: %+v", hosts)
	}
}

func heapBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestManyHostsStayWithinTheLimit(t *testing.T) {
	const limit = 4 << 20
	before := heapBytes()
	table := NewTable(limit)
	visit(table, keyOf("job", "10.0.0.1"), 1<<30, start)
	for i := range 20_000 {
		c := table.Attach(keyOf(fmt.Sprint(strings.Repeat("x", 200), i), fmt.Sprint("host-", i)), true, start)
		c.Uses(fmt.Sprint("library ", i), "PLAINTEXT")
		c.Wrote("orders", Batch{Bytes: 10})
		c.Failed(clientlist.Error{Code: "INVALID_RECORD", Reason: strings.Repeat("y", 1000)}, start)
		c.Detach(true, start)
	}
	if used := heapBytes() - before; used > limit/2 && !invariants.Instrumented {
		t.Errorf("departed clients take %d bytes", used)
	}
	if resp := list(table, clientlist.Request{}, start); resp.Clients[0].ID != "job" || len(resp.Gaps) != 1 {
		t.Errorf("the first client is %.20s, and the gaps are %v", resp.Clients[0].ID, resp.Gaps)
	}
}

func TestTopicsBeyondTheLimitsStillCount(t *testing.T) {
	table := NewTable(2 * 1500 * topicCost)
	for i, want := range []int{maxTopics, 1500 - (maxTopics - freeTopics) + freeTopics, freeTopics} {
		id := fmt.Sprint("mirror-", i)
		c := table.Attach(keyOf(id, "10.0.0.1"), true, start)
		for n := range 1200 {
			c.Read(fmt.Sprint("topic-", n), 10)
		}
		got := list(table, clientlist.Request{ID: &id}, start).Clients[0]
		if len(got.Reads) != want || !got.TopicsTruncated || got.ReadByteRate != 12_000 {
			t.Errorf("%s: %d topics, want %d; truncated %v, %d B/s", id, len(got.Reads), want, got.TopicsTruncated, got.ReadByteRate)
		}
	}
	if resp := list(table, clientlist.Request{Topic: "topic-1100"}, start); len(resp.Clients) != 0 || len(resp.Gaps) != 1 {
		t.Errorf("an untracked topic: %+v", resp)
	}
}

func TestLongListIsTruncated(t *testing.T) {
	table := NewTable(1 << 20)
	for i := range 10_000 {
		table.Attach(keyOf(fmt.Sprint(i), "10.0.0.1"), true, start).Wrote("orders", Batch{Bytes: i})
	}
	if resp := list(table, clientlist.Request{}, start); len(resp.Clients) != clientlist.MaxClients || !resp.Truncated || resp.Clients[0].ID != "9999" {
		t.Errorf("%d clients, truncated %v", len(resp.Clients), resp.Truncated)
	}
	if resp := list(table, clientlist.Request{ByHost: true}, start); len(resp.Clients) != 1 || resp.Truncated || resp.Clients[0].Connections != 10_000 {
		t.Errorf("by host: %+v", resp)
	}
}

func TestConcurrentUseLosesNoTraffic(t *testing.T) {
	table := NewTable(1 << 20)
	var workers sync.WaitGroup
	for worker := range 4 {
		workers.Go(func() {
			for i := range 500 {
				visit(table, keyOf(fmt.Sprint((worker+i)%200), "10.0.0.1"), 1, start)
			}
		})
	}
	for i := range 20 {
		table.Sweep(start.Add(time.Duration(i) * markInterval))
		list(table, clientlist.Request{}, start)
	}
	workers.Wait()
	if got := list(table, clientlist.Request{ByHost: true}, start).Clients[0]; got.Writes[0].Bytes != 2000 || got.Connections != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestCountingNeitherAllocatesNorLocks(t *testing.T) {
	table := NewTable(1 << 20)
	c := table.Attach(keyOf("app", "10.0.0.1"), true, start)
	count := func() {
		c.Requested(start)
		c.Wrote("orders", Batch{Bytes: 100})
		c.Read("orders", 100)
		c.Settled(Target{"Produce", "orders", 0})
	}
	count()
	c.Retrying(Target{"Produce", "orders", 1}, start)
	table.principals.mu.Lock()
	defer table.principals.mu.Unlock()
	table.mu.Lock()
	defer table.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := testing.AllocsPerRun(100, count); n != 0 && !invariants.Instrumented {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkProduce measures what a Produce request with one batch pays. Compare it with the benchmark of that name in package broker.
func BenchmarkProduce(b *testing.B) {
	for _, n := range []int{1, 100} {
		b.Run(fmt.Sprint("topics=", n), func(b *testing.B) {
			c := NewTable(1<<20).Attach(keyOf("app", "10.0.0.1"), true, start)
			topics := make([]string, n)
			for i := range topics {
				topics[i] = fmt.Sprint("shop.orders.", i)
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				c.Requested(start.Add(time.Duration(i) * time.Microsecond))
				c.Wrote(topics[i%n], Batch{Bytes: 1000, Records: 10, Acks: -1})
			}
		})
	}
}

func TestPrincipalTotalsAreBoundedAndOutliveClients(t *testing.T) {
	table := NewTable(1 << 20)
	for i := range maxPrincipals + 50 {
		visit(table, Key{Principal: fmt.Sprint("User:", i)}, 10, start)
	}
	later := start.Add(2 * clientlist.Retention)
	table.Sweep(later)
	c := table.Attach(Key{ID: "again", Principal: "User:0"}, true, later)
	c.Wrote("orders", Batch{Bytes: 1})
	c.Read("orders", 2)
	c.Throttled(time.Second, later)
	got := map[string]string{}
	table.ReportPrincipals(func(principal string, in, out int64, throttled time.Duration) {
		got[principal] = fmt.Sprint(in, out, throttled)
	})
	if len(got) != maxPrincipals+1 || got["User:0"] != "11 2 1s" || got[otherPrincipals] != "500 0 0s" {
		t.Errorf("%d principals, the first with %s, the others with %s", len(got), got["User:0"], got[otherPrincipals])
	}
}

func TestStreaksAreBoundedAndExpire(t *testing.T) {
	table := NewTable(1 << 20)
	c := table.Attach(keyOf("app", "10.0.0.1"), true, start)
	fail := func(topic int, partition int32, after time.Duration) bool {
		return c.Retrying(Target{"Produce", fmt.Sprint(topic), partition}, start.Add(after))
	}
	for i := range 1000 {
		fail(i/10, int32(i%10), 0)
	}
	if n := len(c.streakList()); n != maxStreaks {
		t.Errorf("%d streaks", n)
	}
	if !fail(0, 0, PersistentAfter) || !fail(0, 1, PersistentAfter) {
		t.Error("further errors have displaced the first streak")
	}
	if fail(500, 0, PersistentAfter) || !fail(500, 0, 2*PersistentAfter) {
		t.Error("idle streaks have kept a new one from being followed")
	}
	table.Sweep(start.Add(2 * clientlist.Retention))
	if fail(0, 0, 2*clientlist.Retention) {
		t.Error("a streak has outlived the retention")
	}
}
