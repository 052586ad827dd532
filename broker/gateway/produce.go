package gateway

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// nowhere is the node of batches that are not sent.
const nowhere int32 = -1

var errOvertakes = errors.New("the producer's first batch has not arrived")

// produce sends each batch to its leader. Requests to one node keep their order, as they share a link.
func (c *Client) produce(r Request, req *kmsg.ProduceRequest) {
	find, batches, links := c.finder(byPartition), numberedBatches(req), map[int32]*link{}
	linkTo := func(node int32) *link {
		if links[node] == nil {
			links[node] = c.link(linkKey{node: node})
		}
		return links[node]
	}
	d := divide(req, partitionLists, c.o.NodeID, func(it item) int32 {
		node := find(it)
		if b := batches[it]; b != nil && !c.firsts.admit(it, b, linkTo(node), c.o.Clock.Now()) {
			return nowhere
		}
		return node
	})
	for _, p := range d.parts {
		if p.node == nowhere {
			p.err = errOvertakes
		} else {
			p.link = linkTo(p.node)
		}
	}
	sendAll(r, d.parts, func() {
		if req.Acks == 0 {
			r.Done(Answer{})
			return
		}
		for _, p := range d.parts {
			c.finishProduce(p, batches)
		}
		r.Done(Answer{Body: d.join(partitionLists)})
	})
}

// finishProduce gives a part the answer that the client gets: one that names no node.
func (c *Client) finishProduce(p *part, batches map[item]kafkaproto.Batch) {
	switch {
	case p.err != nil && p.arrived: // clients know that the records may be there after this error
		p.resp = c.refuse(p.req, kafkaproto.ErrRequestTimedOut)
	case p.err != nil:
		p.resp = c.refuse(p.req, kafkaproto.ErrNotLeaderOrFollower)
	}
	resp := p.resp.(*kmsg.ProduceResponse)
	resp.Brokers = nil
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			out := &t.Partitions[i]
			if out.CurrentLeader.Default(); p.err != nil {
				out.BaseOffset = int64(kafkaproto.NoOffset)
			}
			it := item{topic: t.Topic, topicID: t.TopicID, partition: out.Partition}
			if b := batches[it]; b != nil && b.BaseSequence() == 0 {
				c.firsts.answered(it, b, out.ErrorCode, c.o.Clock.Now())
			}
		}
	}
}

// produceSize is about the size of a request's frame, rather more.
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

// numberedBatches returns the batches of idempotent producers.
func numberedBatches(req *kmsg.ProduceRequest) map[item]kafkaproto.Batch {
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
// When a leader goes, all batches that a client has sent to it fail. Behind a gateway the first may fail while the second reaches the new
// leader. A leader refuses such a gap, but not if it has never seen the producer: then it takes any sequence number.
type firstBatches struct {
	mu   sync.Mutex
	open map[firstKey]firstBatch
}

type firstKey struct {
	item
	epoch int16
}

// firstBatch is on its way by a link, or has failed and is expected again until a time.
type firstBatch struct {
	link  *link
	until time.Time
}

const (
	// retryTime is how long a first batch is expected again. The client may have sent it by another connection.
	retryTime = 5 * time.Second
	// maxFirstBatches limits the failed ones that a connection remembers.
	maxFirstBatches = 10_000
)

func firstKeyOf(it item, b kafkaproto.Batch) firstKey {
	it.producer = int64(b.ProducerID())
	return firstKey{it, int16(b.ProducerEpoch())}
}

// admit says whether a batch may be sent by a link.
func (f *firstBatches) admit(it item, b kafkaproto.Batch, by *link, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	key := firstKeyOf(it, b)
	if b.BaseSequence() != 0 {
		first := f.open[key]
		return first.link == by || first.over(now)
	}
	if f.open == nil {
		f.open = map[firstKey]firstBatch{}
	}
	if len(f.open) == maxFirstBatches-1 {
		maps.DeleteFunc(f.open, func(_ firstKey, first firstBatch) bool { return first.over(now) })
	}
	f.open[key] = firstBatch{link: by}
	return true
}

func (b firstBatch) over(now time.Time) bool { return b.link == nil && now.After(b.until) }

// answered notes the error code of a first batch.
func (f *firstBatches) answered(it item, b kafkaproto.Batch, code int16, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	missed := code == kafkaproto.ErrNotLeaderOrFollower.Num || code == kafkaproto.ErrRequestTimedOut.Num || unknown(code)
	if key := firstKeyOf(it, b); missed && len(f.open) < maxFirstBatches {
		f.open[key] = firstBatch{until: now.Add(retryTime)}
	} else {
		delete(f.open, key)
	}
}

// unknown says whether an error code means that a partition is not in the metadata.
func unknown(code int16) bool {
	return code == kafkaproto.ErrUnknownTopicOrPartition.Num || code == kafkaproto.ErrUnknownTopicID.Num
}
