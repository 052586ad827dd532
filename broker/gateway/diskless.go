package gateway

// For diskless topics, a gateway and a leader exchange references instead of records, so that no records cross zones.

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
)

const (
	// referencesBit marks the correlation ID of a request that uses references. Unlike a tagged field, that exists in all
	// versions of a request, and a client has no influence on it.
	referencesBit = math.MinInt32
	// resolveTimeout limits how long a response waits for the object store.
	resolveTimeout = 5 * time.Second
	// fallbackTime is how long a connection gets records from the leaders after the gateway has failed to read them.
	fallbackTime = time.Minute
	// maxResolving limits the partitions of a response that wait for the store at the same time.
	maxResolving = 32
)

// UsesReferences reports whether a gateway has marked a request that it forwards. If so, the references in a Produce
// request are the gateway's own, and it resolves those in a fetch response.
func UsesReferences(h kafkaproto.RequestHeader) bool { return h.CorrelationID&referencesBit != 0 }

// uploadQueue keeps a client's requests in order while some of them wait for uploads.
type uploadQueue struct {
	mu    sync.Mutex
	steps []func() // the first one is running
	// unacknowledged counts the requests with acks=0 whose references the leaders have not confirmed yet.
	unacknowledged sync.WaitGroup
	// abandoned is set when the client has disconnected. It retries its unacknowledged requests on another connection, and continues
	// there, so the queued ones would be appended after its later records.
	abandoned atomic.Bool
}

// busy reports whether a request must be queued. Only the goroutine that adds steps may rely on the result.
func (q *uploadQueue) busy() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.steps) > 0
}

func (q *uploadQueue) add(start func(func()), step func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.steps = append(q.steps, step); len(q.steps) > 1 {
		return
	}
	start(func() {
		for next := step; next != nil; next = q.finishStep() {
			next()
		}
	})
}

func (q *uploadQueue) finishStep() (next func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.steps[0] = nil
	if q.steps = q.steps[1:]; len(q.steps) == 0 {
		return nil
	}
	return q.steps[0]
}

// forwardInOrder queues a request. Any request other than a Produce blocks the caller, whose bytes it uses.
func (c *Client) forwardInOrder(r Request) {
	forwarded := make(chan struct{})
	req, produce := r.Body.(*kmsg.ProduceRequest)
	c.uploaded = true
	c.uploads.add(c.o.Go, func() {
		defer close(forwarded)
		if r.Uploaded != nil {
			<-r.Uploaded
		}
		switch {
		case produce && req.Acks != 0 && (c.uploads.abandoned.Load() || c.o.Disconnected != nil && c.o.Disconnected()):
			r.Done(Response{Body: c.errorResponse(req, kafkaproto.ErrNotLeaderOrFollower)})
			return
		case r.Uploaded != nil && req.Acks == 0:
			r = c.withAcknowledgement(r, *req)
		}
		c.forward(r)
	})
	if !produce {
		<-forwarded
	}
}

// withAcknowledgement makes a request with acks=0 wait for the leaders. References are too small to fill a socket, so
// otherwise neither a quota nor a slow leader would slow the producer down.
func (c *Client) withAcknowledgement(r Request, req kmsg.ProduceRequest) Request {
	done := r.Done
	req.Acks = 1
	req.TimeoutMillis = int32(lingerTime.Milliseconds())
	r.Body = &req
	c.uploads.unacknowledged.Add(1)
	r.Done = func(response Response) {
		defer c.uploads.unacknowledged.Done()
		done(Response{})
		for _, t := range response.Body.(*kmsg.ProduceResponse).Topics {
			for i := range t.Partitions {
				if code := t.Partitions[i].ErrorCode; code != 0 { // as in Kafka, a disconnect is the only way to report it
					c.o.Go(func() { c.o.HangUp(errors.Join(errAcksZero, kafkaproto.ErrorForCode(code))) })
					return
				}
			}
		}
	}
	return r
}

var errAcksZero = errors.New("produce request with acks=0 failed")

// resolves reports whether the gateway requests references for a topic.
func (c *Client) resolves(image *controller.Image, it item) bool {
	if c.o.Diskless == nil {
		return false
	}
	t, ok := topicOf(image, it)
	return ok && image.HasReferences(t) && monotime.Of(c.o.Clock.Now()) >= c.fallbackUntil.Load()
}

// resolve replaces each partition's references with the records, in buffers from get. A partition keeps only the batches
// before the first that could not be read in time. The result has the others.
//
// If a download fails, or none arrives, the connection leaves the reading to the leaders for a while. They either reach
// the store, or report the error.
func (c *Client) resolve(partitions []*[]byte, get func(int) []byte) (unresolved [][]byte) {
	ctx, cancel := context.WithCancel(c.draining)
	defer cancel()
	defer c.o.Clock.AfterFunc(resolveTimeout, cancel).Stop()
	unresolved = make([][]byte, len(partitions))
	var arrived, failed atomic.Bool
	var downloads errgroup.Group
	downloads.SetLimit(maxResolving)
	for i, records := range partitions {
		if diskless.HasReference(*records) {
			*records, unresolved[i] = c.o.Diskless.Resolve(get(diskless.RecordBytes(*records))[:0], *records)
		}
		if missing := len(unresolved[i]); missing > 0 {
			downloads.Go(func() (err error) {
				*records, unresolved[i], err = c.o.Diskless.Await(ctx, *records, unresolved[i])
				arrived.CompareAndSwap(false, len(unresolved[i]) < missing)
				failed.CompareAndSwap(false, err != nil && ctx.Err() == nil)
				return err
			})
		}
	}
	if downloads.Wait() != nil && (failed.Load() || !arrived.Load()) {
		c.fallbackUntil.Store(monotime.Of(c.o.Clock.Now()).Add(fallbackTime))
	}
	return unresolved
}

func (c *Client) resolveFetch(o outcome) {
	var partitions []*[]byte
	for _, t := range o.resp.(*kmsg.FetchResponse).Topics {
		for i := range t.Partitions {
			partitions = append(partitions, &t.Partitions[i].RecordBatches)
		}
	}
	c.resolve(partitions, o.frame.borrow)
}

// resolve replaces the references in the leaders' responses. Their records are acquired, and each acquisition counts
// towards the delivery limit, so the gateway fetches those that it cannot download from the leader's cache.
//
// If that fails too, it withholds the partition until its locks expire, because a client would take acquired offsets
// without records for gaps, and acknowledge them.
func (f *shareFetch) resolve() {
	type acquired struct {
		from  *link
		topic [16]byte
		*kmsg.ShareFetchResponseTopicPartition
	}
	var partitions []acquired
	var records []*[]byte
	for _, p := range f.parts {
		if resp, ok := p.resp.(*kmsg.ShareFetchResponse); ok {
			for _, t := range resp.Topics {
				for i := range t.Partitions {
					partitions = append(partitions, acquired{p.link, t.TopicID, &t.Partitions[i]})
					records = append(records, &t.Partitions[i].Records)
				}
			}
		}
	}
	for i, references := range f.c.resolve(records, func(n int) []byte { return make([]byte, n) }) {
		p := partitions[i]
		for len(references) > 0 {
			before := len(references)
			p.Records, references = f.fetchFromLeader(p.from, item{topicID: p.topic, partition: p.Partition}, p.Records, references)
			if len(references) == before {
				p.Records = []byte{}
				p.AcquiredRecords = nil
				break
			}
		}
	}
}

// fetchFromLeader appends the batches of the first references to dst, as far as one Fetch returns them.
func (f *shareFetch) fetchFromLeader(leader *link, it item, dst, references []byte) (out, remaining []byte) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = it.partition
	p.FetchOffset = int64(kafkaproto.Batch(references).LastOffset()) // the base offset may be below the log start offset
	p.PartitionMaxBytes = int32(diskless.RecordBytes(references))
	req := kmsg.NewPtrFetchRequest()
	req.Version = 13 // the first with topic IDs
	req.MinBytes = 1
	req.MaxWaitMillis = int32(resolveTimeout.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: it.topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	done := make(chan outcome, 1)
	leader.send(f.r.Header.ClientID, req, false, func(o outcome) { done <- o })
	o := <-done
	if o.err != nil {
		return dst, references
	}
	defer o.frame.release()
	for _, data := range newFetched(o, time.Time{}).partitions {
		for fetched := data.RecordBatches; ; {
			b, rest, err := kafkaproto.NextBatch(fetched)
			reference, later, end := kafkaproto.NextBatch(references)
			if err != nil || end != nil || b.BaseOffset() != reference.BaseOffset() {
				break
			}
			dst = append(dst, b...)
			fetched = rest
			references = later
		}
	}
	return dst, references
}
