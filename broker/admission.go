package broker

// Admission of expensive requests.
//
// A frame's size is a poor measure of the memory needed to handle it. A single byte can be an array element that turns
// into a map entry, a coordinator input and an error message. So before a request is decoded, its cost is estimated
// from its shape: the number of array elements and string bytes (requestCost). There are three outcomes:
//
//   - A cheap request, up to freeCost, proceeds without accounting. This is the normal case: a Produce request for 10
//     partitions of one topic costs about 6 KB, whatever the size of its records.
//   - A request above memoryPools.maxCost closes the connection.
//   - Any other request blocks the reader until it gets a lease from the handler pool of its class (handlerPool).
//
// Admin requests keep the lease until their response has been sent. Writes and polls can wait a long time for
// followers, records or other members, and must not block the pool meanwhile. They release the lease when the handler
// returns, and count towards the principal's delayedRequests quota until the response has been sent. If that quota is
// used up, they keep the lease instead, and fetches do not wait for records.
//
// Requests from authenticated cluster nodes are not subject to the estimate.

import (
	"fmt"
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/nodes"
)

const (
	// freeCost is the cost up to which a request needs no admission. Each connection's share of the budget covers it.
	freeCost = 64 << 10
	// elementCost is the estimate for an array element and its part of the response.
	elementCost = 512
	// copies is the number of copies of a string or response that can be in memory at once: decoded, in messages or
	// records, and in a growing buffer.
	copies = 6
	// configsCost is the estimate for one resource in a DescribeConfigs response.
	configsCost = 16 << 10
	// lookupCost is the estimate for a lookup by timestamp, which reads a batch.
	lookupCost = 1 << 20
)

// requestCost estimates the memory needed to decode and handle a request, excluding its frame.
func requestCost(key kmsg.Key, frameBytes int, shape kafkaproto.RequestShape) int64 {
	cost := shape.Elements*elementCost + shape.StringBytes*copies
	switch key {
	case kmsg.Produce, kmsg.DescribeCluster, kmsg.PushTelemetry: // records, private calls and metrics have their own limits
		return cost
	case kmsg.AlterShareGroupOffsets, kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState,
		kmsg.DeleteShareGroupState, kmsg.WriteTxnMarkers: // each element can be a separate write
		cost += 3 * shape.Elements * elementCost
	}
	return max(cost, 3*int64(frameBytes))
}

// admission is the memory that a request holds until its response is sent or dropped.
type admission struct {
	lease   fairshare.Lease
	leased  bool
	delayed fairshare.Charge
}

var admissions = sync.Pool{New: func() any { return new(admission) }}

// decode admits and decodes a request, and may block the reader until memory is available. The caller must release the
// handling lease when the handler has returned.
func (m *memoryPools) decode(r *request, body []byte, handling *fairshare.Lease) (err error) {
	r.conn.memory.handlerBytes = 0
	r.req, err = kafkaproto.DecodeAdmittedRequest(r.header.Key, r.header.Version, body, func(shape kafkaproto.RequestShape) error {
		return m.admit(r, shape, handling)
	})
	if err != nil {
		return err
	}
	a := r.admission.Load()
	switch req := r.req.(type) {
	case *kmsg.ProduceRequest:
	case *kmsg.FetchRequest:
		if a != nil && a.leased {
			req.MaxWaitMillis = 0
		}
	case *kmsg.ShareFetchRequest:
		if a != nil && a.leased {
			req.MaxWaitMillis = 0
		}
	case *kmsg.ListOffsetsRequest:
		if a == nil && searchesRecords(req) {
			return m.acquire(r, lookupCost, handling)
		}
	default:
		dropRepeats(req)
	}
	return nil
}

func searchesRecords(req *kmsg.ListOffsetsRequest) bool {
	const maxTimestamp = -3
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if p.Timestamp >= 0 || p.Timestamp == maxTimestamp {
				return true
			}
		}
	}
	return false
}

// admit estimates a request's cost from its shape and from the expected size of its response, and acquires memory
// unless the request is cheap.
func (m *memoryPools) admit(r *request, shape kafkaproto.RequestShape, handling *fairshare.Lease) error {
	if r.principal.Type == nodes.PrincipalType {
		return nil
	}
	c, key := r.conn, kmsg.Key(r.header.Key)
	cost := requestCost(key, r.bytesIn, shape)
	if cost > m.maxCost {
		return fmt.Errorf("%d bytes with %d array elements need about %d bytes of memory, and the limit is %d: split the request, or raise node.memory.bytes",
			r.bytesIn, shape.Elements, cost, m.maxCost)
	}
	if cost > freeCost {
		m.largestCost.Add(r.received, cost)
	}
	free := int64(freeCost)
	switch {
	// No response size is predicted for these. DescribeCluster carries private calls, which may wait for admin requests
	// of their own.
	case key == kmsg.Produce, key == kmsg.DescribeCluster:
	case key == kmsg.Fetch || key == kmsg.ShareFetch:
		free = c.memory.freeFetchCost()
	case key == kmsg.DescribeConfigs:
		cost += shape.Elements * configsCost
	case key == kmsg.ListOffsets && cost > free:
		cost += lookupCost
	case key == kmsg.Metadata && shape.Elements > 0: // must not wait because another client lists all topics
	default:
		cost += copies * int64(m.accountOf(c).responseBytes[key].Load())
	}
	if cost <= free {
		return nil
	}
	return m.acquire(r, cost, handling)
}

// freeFetchCost returns freeCost for a fetch, halved for each request already queued on the connection, down to 1/64. A
// client can pipeline hundreds of fetches, and make each wait for days.
func (c *connMemory) freeFetchCost() int64 { return freeCost >> min(c.backlog, 6) }

func (m *memoryPools) admissionOf(r *request) *admission {
	a := r.admission.Load()
	if a == nil {
		a = admissions.Get().(*admission)
		a.delayed = m.charge(r.conn, delayedRequests)
		r.admission.Store(a)
	}
	return a
}

// mayDelay reports whether a fetch may hold cost bytes while it waits, and if so charges them. Only the fetch's handler
// may call it.
func (m *memoryPools) mayDelay(r *request, cost int64) bool {
	if cost <= r.conn.memory.freeFetchCost() {
		return true
	}
	delayed := &m.admissionOf(r).delayed
	return delayed.Resize(max(cost, delayed.Bytes()))
}

// acquire blocks the reader until cost bytes of the request's handler pool are available. The lease is stored in
// handling if it ends when the handler returns, and in the request's admission if it must last until the response has
// been sent.
func (m *memoryPools) acquire(r *request, cost int64, handling *fairshare.Lease) error {
	c := r.conn
	id := handlerPool(kmsg.Key(r.header.Key))
	a := m.admissionOf(r)
	delayed := id != adminHandlers && a.delayed.Resize(cost)
	lease := handling
	// A rebalance waits for other members' requests, which need this pool, so it must not keep a lease. Group memory
	// has its own limit.
	if !delayed && !r.isRebalance() {
		a.leased = true
		c.memory.leases.Add(1)
		lease = &a.lease
	}
	// Wait for the earlier responses first, so that the lease is not held while they are pending.
	if a.leased || !r.api.pipelined || c.options.Gateway != nil && gateway.Serial(r.header.Key) {
		c.endFetchWait()
		c.in.awaitResponses(r)
	}
	if c.authDeadline.Load() != 0 {
		return nil // unauthenticatedFrames already bounds these requests
	}
	switch {
	case kmsg.Key(r.header.Key) == kmsg.Produce && c.diskless.hasUploaded.Load():
		id = uploadingHandlers
	case c.options.Gateway != nil:
		id = gatewayHandlers
	}
	c.memory.handlerBytes = cost
	*lease = m.lease(c, id, false)
	if !lease.TryGrow(cost) && !c.in.await(lease, cost) {
		return errServerClosed
	}
	return nil
}

// release returns the memory of a request's admission, if it has one. It may be called more than once.
func (c *connMemory) release(r *request) {
	if r.admission.Load() == nil {
		return
	}
	if a := r.admission.Swap(nil); a != nil {
		if a.leased {
			c.leases.Add(-1)
		}
		a.lease.Release()
		a.delayed.Release()
		*a = admission{}
		admissions.Put(a)
	}
}

// noteResponse records the size of a large admin response to a small request, such as Metadata for all topics. admit
// uses it to predict the cost of the principal's next request of that API.
func (c *connMemory) noteResponse(r *request) {
	if r.bytesOut < maxBufferBytes || r.bytesOut < 64*r.bytesIn || r.api.key < 0 || handlerPool(kmsg.Key(r.api.key)) != adminHandlers {
		return
	}
	if a := c.account.Load(); a != nil {
		recent := &a.responseBytes[r.api.key]
		recent.Store(max(recent.Load(), int32(min(r.bytesOut, math.MaxInt32))))
	}
}
