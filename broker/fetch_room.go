package broker

import "github.com/streambus/streambus/partition"

// maxAssumedBacklogs is how many partitions of a new session are assumed to have a backlog.
const maxAssumedBacklogs = 24

// fetchRoom tracks how much fits into a fetch response during one pass over its partitions.
type fetchRoom struct {
	pool      *responsePool
	scarce    bool // the pool is at least half full
	maxBytes  int
	maxSpans  int // reserved in the pool during the pass, so that concurrent fetches see each other
	fairSpans int // the share of one partition

	bytes     int
	spans     int
	available int // bytes that count towards min.bytes
	limited   int // reads that ended at a limit of spans or files
}

// newFetchRoom divides the spans evenly among the partitions that had a backlog in the last pass. They then advance through the WAL
// together, and their spans can share reads.
func newFetchRoom(pool *responsePool, maxBytes, backlogged int) fetchRoom {
	spans := pool.spanAllowance()
	room := fetchRoom{pool: pool, scarce: pool.halfFull(), maxBytes: maxBytes, maxSpans: spans, fairSpans: spans / max(backlogged, 1)}
	pool.charge(spans * spanCost)
	return room
}

func (r *fetchRoom) release() { r.pool.release(r.maxSpans * spanCost) }

func (r *fetchRoom) bytesLeft() int { return max(r.maxBytes-r.bytes, 0) }

// partitionSpans is the limit for the next partition. It is at least one, so that no partition starves.
func (r *fetchRoom) partitionSpans() int { return max(min(r.fairSpans, r.maxSpans-r.spans), 1) }

// add counts a successful read of at most maxBytes.
func (r *fetchRoom) add(result *partition.ReadResult, maxBytes int) {
	read := result.Read
	r.bytes += read.Bytes
	r.spans += len(read.Spans)
	r.available += read.Bytes
	if result.More && r.bytes > 0 {
		r.available += max(maxBytes-read.Bytes, 0) // as in Kafka, which fills the limit with a partial batch
	}
	if read.Limited {
		r.limited++
	}
}

// satisfies reports whether the response has min.bytes, or is limited so that waiting would only throttle the consumer.
func (r *fetchRoom) satisfies(minBytes int) bool {
	return r.available >= minBytes || r.limited > 0 && r.bytes > 0
}
