package broker

import (
	"fmt"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/docfigure"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// exhaust takes all memory of a pool, and returns the function that releases it.
func exhaust(t *testing.T, pool *fairshare.Pool) (release func()) {
	t.Helper()
	leases := []fairshare.Lease{pool.Lease(new(fairshare.Holder), false), pool.Lease(new(fairshare.Holder), false)}
	for i := range leases {
		if !leases[i].TryGrow(pool.Limit / 2) {
			t.Fatal("the pool is in use")
		}
	}
	return func() {
		for i := range leases {
			leases[i].Release()
		}
	}
}

func TestLightProducerOvertakesAFloodOfTheSamePrincipal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withConfig("queued.max.request.bytes=1048576"))
		b.createTopic("t", 1)
		pool := &b.server.memory.pools[requestFrames]
		release := exhaust(t, pool)
		large := produceRequest("t", 0, batchOf(strings.Repeat("x", 60_000)))
		var waits []func()
		for i := range 3 {
			c := b.dial()
			sent := c.send(large)
			waits = append(waits, func() { c.receive(sent, large) })
			testwait.Idle(t, "the large request waits", func() bool { return pool.Waiters() == i+1 })
		}
		if got := b.dial().produce(produceRequest("t", 0, batchOf("light"))); got.ErrorCode != 0 || got.BaseOffset != 0 {
			t.Errorf("error %d, offset %d", got.ErrorCode, got.BaseOffset)
		}
		roundTrip[*kmsg.MetadataResponse](b.dial(), metadataRequest())
		release()
		for _, wait := range waits {
			wait()
		}
		testwait.Idle(t, "all memory is released", func() bool { return b.server.Stats().HeldBytes == 0 })
	})
}

// shareRows names the row of each method of resources.Memory that is a share of its own.
var shareRows = map[string]string{
	"ClientResponses": "Responses to clients", "ReplicaResponses": "Responses to followers", "Cleaner": "Log cleaner", "IndexCache": "Index cache",
	"CopyBuffer": "Reclamation and sorting", "RecentData": "Recent WAL data", "TierCache": "Indexes of tiered data", "Iceberg": "Iceberg topics",
	"Diskless": "Diskless topics", "TierChunks": "Downloaded tiered records", "Backup": "Backup uploads", "ClientList": "List of clients",
	"KeyOrder": "Keys of ordered share groups",
}

// otherMethods are divided among the request classes, or are no shares.
var otherMethods = []string{"Requests", "QueuedRequests", "Handlers", "RequestCost", "ClientState", "Connections", "FetchSessions", "RuntimeLimit", "CopyJobs", "UnsealedBytes"}

func sharesOf(t *testing.T, budget resources.Memory) map[string]int64 {
	shares := map[string]int64{}
	for id := range numPools {
		shares[requestClasses[id].name] = id.limit(budget, budget.Requests())
	}
	for method, value := range reflect.ValueOf(budget).Methods() {
		if row, ok := shareRows[method.Name]; ok {
			shares[row] = value.Call(slices.Repeat([]reflect.Value{reflect.ValueOf(int64(1))}, value.Type().NumIn()))[0].Int()
		} else if !slices.Contains(otherMethods, method.Name) {
			t.Errorf("Memory.%s is not in the table of shares", method.Name)
		}
	}
	return shares
}

func TestSharesAddUpToTheDocumentedTotals(t *testing.T) {
	table, err := os.ReadFile("../internal/system/resources/README.md")
	must(t, err)
	const budget = 1 << 30
	shares := sharesOf(t, budget)
	features := map[string]string{
		"Recent WAL": "direct", "tiered": "tiered", "Iceberg": "iceberg", "gateway": "gateway", "iskless": "diskless", "Backup": "backup",
		"ordered": "ordered",
	}
	sums := map[string]int64{}
	for name, bytes := range shares {
		_, row, _ := strings.Cut(string(table), "\n| "+name+" | ")
		if cells := strings.Split(row, " | "); len(cells) < 2 || cells[1] != fmt.Sprint(bytes>>20) {
			t.Errorf("the table lacks %q with %d MiB", name, bytes>>20)
		}
		total := "always"
		for word, feature := range features {
			if strings.Contains(name, word) {
				total = feature
			}
		}
		sums[total] += bytes
	}
	for total, bytes := range sums {
		docfigure.Expect(t, "../docs/sizing.md", "shares "+total, int(math.Round(float64(bytes)*100/budget)))
	}
	for name, bytes := range sharesOf(t, 64*budget) {
		if bytes > 64*shares[name] {
			t.Errorf("%s: the fraction grows with the budget", name)
		}
	}
}
