// Package clickstream generates the JSON events that benchmarks use as realistic, compressible record values. [Events] is
// deterministic, so every run and every broker gets the same data. Only benchmarks and codec tests use it; the broker never does.
package clickstream

import (
	"fmt"
	"math/rand/v2"
)

// MeanBytes is the approximate mean size of an event.
const MeanBytes = 500

// Events returns n events without newlines. Every call returns the same sequence.
func Events(n int) [][]byte {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	uuid := func() string {
		return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", r.Uint32(), r.IntN(1<<16), r.IntN(1<<16), r.IntN(1<<16), r.Int64N(1<<48))
	}
	sessions := make([]string, 2000)
	for i := range sessions {
		sessions[i] = uuid()
	}
	agents := []string{"Mozilla/5.0 (iPhone; CPU iPhone OS 17_4) Safari/604.1"}
	for version := 120; version < 128; version++ {
		agents = append(agents, fmt.Sprintf("Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/%d.0", version))
	}
	events := make([][]byte, n)
	for i := range events {
		e := fmt.Appendf(nil, `{"event_id":%q,"type":%q,"time":"2026-03-01T12:%02d:%06.3fZ","session":%q,`,
			uuid(), pick("page_view", "add_to_cart", "checkout", "search"), r.IntN(60), r.Float64()*60, pick(sessions...))
		e = fmt.Appendf(e, `"user":{"id":%d,"country":%q,"tier":%q},"agent":%q,"path":"/products/%d?ref=%s","items":[`,
			r.IntN(10_000_000), pick("US", "DE", "BR", "IN", "JP"), pick("free", "plus"), pick(agents...), r.IntN(100_000), pick("home", "mail", "ad"))
		for range 1 + r.IntN(5) {
			e = fmt.Appendf(e, `{"sku":"SKU-%06d","quantity":%d,"price":%.2f,"currency":"USD"},`, r.IntN(50_000), 1+r.IntN(4), r.Float64()*200)
		}
		events[i] = append(e[:len(e)-1], "]}"...)
	}
	return events
}
