package broker

// Memory of unsent responses.
//
// A fetch never waits for memory, because it would wait for the slowest consumer. Back-pressure has three stages instead:
//
//  1. A response gets a fraction of the free memory, so responses shrink as the pool fills, down to a small minimum.
//  2. While the pool is exhausted, a connection with an unsent response is not read. So each connection exceeds the pool by at most one
//     minimal response.
//  3. While it is exhausted, connections that have accepted no byte for stalledResponseTimeout are closed.
//
// Followers have their own pool, so consumers cannot slow replication down.

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/broker/internal/gather"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// Estimates of the memory that a response holds, in bytes.
	spanCost      = 112  // an env.Span and a kafkaproto.Chunk, with spare capacity
	partitionCost = 1024 // its request, session and response entries, and its log.Read
	cursorCost    = 2560 // index entries that a log.Cursor has read ahead

	// One response may take 1/freeFraction of a pool's free memory.
	freeFraction = 16

	// Spans in a response, in addition to one for each partition.
	minResponseSpans = 128
	maxClientSpans   = 3072
	maxReplicaSpans  = 32768

	// minBufferBytes is the write buffer that a response gets even from an exhausted pool.
	minBufferBytes = 32 << 10
	// gatherBufferBytes is the write buffer for many small spans: only spans in the same buffer can share a read.
	gatherBufferBytes = bufferpool.MaxBytes
	// gatherPoolBytes is the pool usage up to which such buffers are granted. They only save CPU, and stalled consumers keep them.
	gatherPoolBytes = 96 << 20

	// stalledResponseTimeout is the clients' default request.timeout.ms, after which they abandon a response anyway.
	stalledResponseTimeout = 30 * time.Second
)

var errResponseStalled = fmt.Errorf("the client has not read its response for %v, and the broker needs the memory or files that it holds", stalledResponseTimeout)

// responseMemory accounts for the unsent responses of a server.
type responseMemory struct {
	clients  responsePool
	replicas responsePool
	// filesNeeded is set when storage lacks descriptors or disk space. Responses keep files open, including deleted ones.
	filesNeeded atomic.Bool
}

// takePressure reports whether stalled connections should be closed, and clears filesNeeded.
func (m *responseMemory) takePressure() bool {
	return m.filesNeeded.Swap(false) || m.clients.exhausted() || m.replicas.exhausted()
}

type responsePool struct {
	limit    int64
	maxSpans int
	used     atomic.Int64
}

func (p *responsePool) charge(bytes int)  { p.used.Add(int64(bytes)) }
func (p *responsePool) release(bytes int) { p.used.Add(-int64(bytes)) }
func (p *responsePool) exhausted() bool   { return p.used.Load() >= p.limit }
func (p *responsePool) halfFull() bool    { return p.used.Load() >= p.limit/2 }

// allowance is the memory that the next response may take.
func (p *responsePool) allowance() int { return int(max(p.limit-p.used.Load(), 0) / freeFraction) }

// spanAllowance is the number of spans that the next response may have.
func (p *responsePool) spanAllowance() int {
	return min(max(p.allowance()/spanCost, minResponseSpans), p.maxSpans)
}

// recordAllowance limits the records of a response that is built in memory.
func (p *responsePool) recordAllowance() int { return max(p.allowance(), minBufferBytes) }

// bufferAllowance is the maximum size of the write buffer for a response.
func (p *responsePool) bufferAllowance(bytes, chunks int) int {
	switch {
	case p.halfFull():
		return minBufferBytes
	case bytes < chunks*gather.MaxSpanBytes && p.used.Load()+gatherBufferBytes <= min(p.limit/2, gatherPoolBytes):
		return gatherBufferBytes
	}
	return maxBufferBytes
}

// responsePool returns the pool that the request's response is charged to.
func (r *request) responsePool() *responsePool {
	if r.fromFollower() {
		return &r.conn.s.memory.responses.replicas
	}
	return &r.conn.s.memory.responses.clients
}

// chargeResponse counts memory until the response is sent or dropped.
func (r *request) chargeResponse(bytes int) {
	r.charged += bytes
	r.responsePool().charge(bytes)
}

// chunksCost estimates the memory of an encoded response.
func chunksCost(chunks []kafkaproto.Chunk) int {
	bytes := cap(chunks) * spanCost
	for i := range chunks {
		bytes += len(chunks[i].Bytes)
		if _, ok := chunks[i].Span.File.(*env.Memory); ok {
			bytes += chunks[i].Span.Len
		}
	}
	return bytes
}
