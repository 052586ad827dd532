package broker

import "github.com/streambus/streambus/partition"

// maxAssumedBacklogs is how many partitions of a new session are assumed to have a backlog.
const maxAssumedBacklogs = 24

// fetchBudget tracks the bytes and spans that still fit into a fetch response, during one pass over its partitions.
type fetchBudget struct {
	pool      *responsePool
	scarce    bool // the pool is at least half full
	maxBytes  int
	maxSpans  int // reserved in the pool during the pass, so that concurrent fetches see each other
	fairSpans int // the share of one partition

	bytes     int
	copied    int // the part of bytes that is from diskless topics or packed, and so in memory
	spans     int
	available int // bytes that count towards min.bytes
	limited   int // reads that stopped at a limit on spans or open files
	postponed int // see partition.ReadResult.Postponed
}

// newFetchBudget divides the available spans evenly among the partitions that had a backlog in the last pass. Those
// partitions then advance through the shared WAL together, so that their spans lie close to each other and can share
// disk reads.
func newFetchBudget(pool *responsePool, maxBytes, backlogged int) fetchBudget {
	spans := pool.spanAllowance()
	budget := fetchBudget{pool: pool, scarce: pool.halfFull(), maxBytes: maxBytes, maxSpans: spans, fairSpans: spans / max(backlogged, 1)}
	pool.charge(spans * spanCost)
	return budget
}

func (r *fetchBudget) release() { r.pool.release(r.maxSpans * spanCost) }

func (r *fetchBudget) bytesLeft() int { return max(r.maxBytes-r.bytes, 0) }

// postponedBytes is the space that a postponed partition is expected to take in a response: one chunk of tiered storage.
const postponedBytes = 1 << 20

// overbooked returns partition.ReadRequest.Overbooked for the next partition.
func (r *fetchBudget) overbooked() int {
	space := max((r.bytesLeft()+postponedBytes-1)/postponedBytes, 1) // the first is due next, even if this response is full
	return max(r.postponed+1-space, 0)
}

// partitionSpans returns the span limit for the next partition. It is at least one, so that no partition starves.
func (r *fetchBudget) partitionSpans() int { return max(min(r.fairSpans, r.maxSpans-r.spans), 1) }

// add counts a successful read of at most maxBytes.
func (r *fetchBudget) add(result *partition.ReadResult, maxBytes int) {
	read := result.Read
	bytes := result.RecordBytes()
	r.bytes += bytes
	r.spans += read.SpanCount()
	r.available += bytes
	if result.More && r.bytes > 0 {
		r.available += max(maxBytes-bytes, 0) // as in Kafka, which fills the limit with a partial batch
	}
	if result.Postponed {
		r.postponed++
	}
	if read.Limited {
		r.limited++
	}
}

// satisfies reports whether the response has min.bytes. It also returns true if a read stopped at a span or file limit,
// because waiting would then only slow the consumer down.
func (r *fetchBudget) satisfies(minBytes int) bool {
	return r.available >= minBytes || r.limited > 0 && r.bytes > 0
}
