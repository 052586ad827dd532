package broker

// Request classes
//
// A request holds memory of a frame pool from its arrival (reader.go). If it is expensive to decode, it also holds memory of a handler pool
// (admission.go). A request that finds its pool exhausted waits. Requests that may depend on each other therefore use different pools: for
// example, Produce requests must not hold all the memory that the replica fetches which acknowledge them would need.
//
// Under overload, requests are served in this order:
//
//	                                               frames                       disk (log/internal/flow/flow.go)
//	heartbeats, commits, fetches, replication      all of a reserve             the priority queue
//	Produce requests smaller than the flood's      part of half of the reserve  part of an allowance
//	other requests                                 wait, by principal           wait, in order of arrival

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/resources"
)

// poolID identifies a request class and its pool.
type poolID int32

const (
	requestFrames poolID = iota
	priorityFrames
	gatewayFrames
	gatewayPriorityFrames
	uploadingFrames
	unauthenticatedFrames

	writeHandlers
	pollHandlers
	adminHandlers
	gatewayHandlers
	uploadingHandlers

	numPools
)

// requestClass has a limit of a fraction of queued.max.request.bytes for frames, or of resources.Memory.Handlers for decoded requests.
type requestClass struct {
	name    string // its row in internal/system/resources/README.md
	divisor int64
}

var requestClasses = [numPools]requestClass{
	requestFrames:         {"Requests", 1},
	priorityFrames:        {"Priority requests", 8},
	gatewayFrames:         {"Requests on gateway listeners", 1},
	gatewayPriorityFrames: {"Priority requests on gateway listeners", 8},
	uploadingFrames:       {"Requests of diskless producers", 2}, // they may wait for the object store
	unauthenticatedFrames: {"Requests before authentication", 8},
	writeHandlers:         {"Large decoded writes", 1},
	pollHandlers:          {"Large decoded fetches and group requests", 1},
	adminHandlers:         {"Large decoded admin requests", 1},
	gatewayHandlers:       {"Large decoded requests on gateway listeners", 1},
	uploadingHandlers:     {"Large decoded writes of diskless producers", 2},
}

// limit returns the size of the class's pool. queuedRequestBytes is the effective queued.max.request.bytes.
func (id poolID) limit(budget resources.Memory, queuedRequestBytes int64) int64 {
	base := queuedRequestBytes
	switch {
	case id >= writeHandlers:
		base = budget.Handlers()
	case id == unauthenticatedFrames: // no setting gives more to unknown clients
		base = budget.Requests()
	}
	return base / requestClasses[id].divisor
}

// framePool returns the class of the connection's frames.
func (c *conn) framePool() poolID {
	switch {
	case c.authDeadline.Load() != 0:
		return unauthenticatedFrames
	case c.diskless.hasUploaded.Load():
		return uploadingFrames
	case c.options.Gateway != nil:
		return gatewayFrames
	}
	return requestFrames
}

// priorityPool returns the reserve that a frame may use instead of waiting in f.pool, if there is one. header is the start of the frame.
func (c *conn) priorityPool(f *frame, header []byte, size int) (id poolID, ok bool) {
	m := &c.s.memory
	if id = priorityFrames; c.options.Gateway != nil {
		id = gatewayPriorityFrames
	}
	switch {
	case f.pool == unauthenticatedFrames || size < minHeaderBytes:
		return id, false
	case kmsg.Key(binary.BigEndian.Uint16(header)) != kmsg.Produce:
		return id, size <= frameStep
	case f.pool == uploadingFrames || m.pools[f.pool].Waiters() == 0:
		return id, false
	}
	reserve := &m.pools[id]
	return id, reserve.Used()+int64(size) <= resources.Overtaking(reserve.Limit/2, int64(f.backlog))
}

// pipelineFactor is the number of further requests that a client which pipelines is assumed to have ready. Clients send up to five.
const pipelineFactor = 4

// backlog estimates the bytes that the client is trying to send, when a frame of size bytes begins. It tells a saturating producer from an
// occasional one with the same batch size. The true number of queued requests would not: it is small for each of many saturating connections,
// and large for a light one on a slow disk.
func (c *conn) backlog(size int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queued > 0 {
		return pipelineFactor * size
	}
	return size
}

// handlerPool returns the class of an API's decoded requests: writes, polls or admin requests.
func handlerPool(key kmsg.Key) poolID {
	switch key {
	case kmsg.Produce, kmsg.OffsetCommit, kmsg.TxnOffsetCommit, kmsg.DeleteRecords:
		return writeHandlers
	case kmsg.Fetch, kmsg.ShareFetch, kmsg.ShareAcknowledge, kmsg.OffsetForLeaderEpoch, kmsg.JoinGroup, kmsg.SyncGroup,
		kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.StreamsGroupHeartbeat, kmsg.AddPartitionsToTxn, kmsg.WriteTxnMarkers,
		kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState,
		kmsg.ReadShareGroupStateSummary:
		return pollHandlers
	}
	return adminHandlers
}
