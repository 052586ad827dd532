package gateway

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// noNode is the destination of batches that must not be sent.
const noNode int32 = -1

var errFirstBatchPending = errors.New("the producer's first batch has not arrived")

// produce sends each batch to its leader. Requests to one node keep their order, because they share a link.
func (c *Client) produce(r Request, req *kmsg.ProduceRequest) {
	find, batches, links := r.unlessRejected(c.finder(byPartition)), idempotentBatches(req), map[int32]*link{}
	linkTo := func(node int32) *link {
		if links[node] == nil {
			links[node] = c.linkFor(linkKey{node: node}, r.Uploaded != nil)
		}
		return links[node]
	}
	queued := c.uploads.busy()
	d := split(req, partitionLists, c.o.NodeID, func(it item) int32 {
		node := find(it)
		switch b, code := batches[it], rejectionCode(node); {
		case b == nil:
		case code != 0 && b.BaseSequence() == 0: // the next batch may arrive before the other parts have their responses
			c.firstBatches.recordResult(it, b, code, c.o.Clock.Now())
		case code == 0 && !c.firstBatches.admit(it, b, linkTo(node), c.o.Clock.Now(), queued):
			return noNode
		}
		return node
	})
	for _, p := range d.parts {
		switch code := rejectionCode(p.node); {
		case code != 0:
			p.resp = c.errorResponse(p.req, kafkaproto.ErrorForCode(code))
		case p.node == noNode:
			p.err = errFirstBatchPending
		default:
			p.link = linkTo(p.node)
		}
	}
	sendAll(r, d.parts, func() {
		if req.Acks == 0 {
			r.Done(Response{})
			return
		}
		for _, p := range d.parts {
			c.finishProduce(p, batches)
		}
		r.Done(Response{Body: d.merge(partitionLists)})
	})
}

// finishProduce prepares a part's response for the client. It turns a link failure into an error code, removes
// references to real brokers, and records the outcome of first batches.
func (c *Client) finishProduce(p *part, batches map[item]kafkaproto.Batch) {
	switch {
	case p.err != nil && p.maybeSent: // this error indicates that the records may have been written
		p.resp = c.errorResponse(p.req, kafkaproto.ErrRequestTimedOut)
	case p.err != nil:
		p.resp = c.errorResponse(p.req, kafkaproto.ErrNotLeaderOrFollower)
	}
	resp := p.resp.(*kmsg.ProduceResponse)
	resp.Brokers = nil
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			out := &t.Partitions[i]
			if out.CurrentLeader.Default(); p.err != nil || p.link == nil {
				out.BaseOffset = int64(kafkaproto.NoOffset)
			}
			it := item{topic: t.Topic, topicID: t.TopicID, partition: out.Partition}
			if b := batches[it]; b != nil && b.BaseSequence() == 0 {
				c.firstBatches.recordResult(it, b, out.ErrorCode, c.o.Clock.Now())
			}
		}
	}
}

// produceSize returns a generous estimate of the request's encoded size.
func produceSize(req *kmsg.ProduceRequest) int {
	size := 512
	for _, t := range req.Topics {
		size += 32 + len(t.Topic)
		for _, p := range t.Partitions {
			size += 16 + len(p.Records)
		}
	}
	return size
}

// idempotentBatches returns the batches of idempotent producers, by partition.
func idempotentBatches(req *kmsg.ProduceRequest) map[item]kafkaproto.Batch {
	if req.Version < 3 || req.Acks == 0 {
		return nil
	}
	batches := map[item]kafkaproto.Batch{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if b := kafkaproto.Batch(p.Records); len(b) >= kafkaproto.BatchHeaderLen && b.ProducerID() >= 0 {
				batches[item{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}] = b
			}
		}
	}
	return batches
}

// firstBatches keeps the later batches of an idempotent producer from overtaking its first one in a partition.
//
// On a direct connection, all batches in flight fail together when a leader dies. Behind a gateway, the batch with
// sequence 0 may fail while the next one reaches the new leader. A leader normally rejects such a gap, but it accepts
// any sequence number from a producer that it has never seen. The first batch could then never be written in order.
type firstBatches struct {
	mu   sync.Mutex
	open map[firstKey]firstBatch
}

type firstKey struct {
	item
	epoch int16
}

// firstBatch is either in flight on link, or has failed (link is nil) and is expected to be retried before until.
type firstBatch struct {
	link     *link
	until    time.Time
	rejected int // later batches since the failure
}

const (
	// retryTime is how long the retry of a failed first batch is awaited. The wait is limited, because the client may
	// retry on another connection.
	retryTime = 5 * time.Second
	// maxUploadWait extends retryTime for a request that has waited for uploads: the client may have sent it long ago,
	// and the retry is queued behind it. That applies only to the batches that a producer can have had in flight.
	maxUploadWait      = time.Minute
	maxInFlightBatches = 5
	// maxFirstBatches limits the failed first batches that a connection tracks.
	maxFirstBatches = 10_000
)

func firstKeyOf(it item, b kafkaproto.Batch) firstKey {
	it.producer = int64(b.ProducerID())
	return firstKey{it, int16(b.ProducerEpoch())}
}

// admit reports whether a batch may be sent on a link. A first batch always may, and is tracked from then on. A later
// batch may if it follows the first one on the same link, or if no first batch is in flight or awaited. queued means
// that the request has waited for uploads.
func (f *firstBatches) admit(it item, b kafkaproto.Batch, by *link, now time.Time, queued bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := firstKeyOf(it, b)
	if b.BaseSequence() != 0 {
		first := f.open[key]
		if queued && first.rejected < maxInFlightBatches {
			now = now.Add(-maxUploadWait)
		}
		if first.link == by || first.expired(now) {
			return true
		}
		first.rejected++
		f.open[key] = first
		return false
	}
	if f.open == nil {
		f.open = map[firstKey]firstBatch{}
	}
	if len(f.open) == maxFirstBatches-1 {
		maps.DeleteFunc(f.open, func(_ firstKey, first firstBatch) bool { return first.expired(now) })
	}
	f.open[key] = firstBatch{link: by}
	return true
}

func (b firstBatch) expired(now time.Time) bool { return b.link == nil && now.After(b.until) }

// recordResult records the error code of a first batch. After a retriable error, later batches are rejected until the
// retry arrives.
func (f *firstBatches) recordResult(it item, b kafkaproto.Batch, code int16, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := kafkaproto.ErrorForCode(code)
	if key := firstKeyOf(it, b); err != nil && err.Retriable && len(f.open) < maxFirstBatches {
		f.open[key] = firstBatch{until: now.Add(retryTime)}
	} else {
		delete(f.open, key)
	}
}
