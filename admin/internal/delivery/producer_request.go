package delivery

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// sender is the state of a topic's Produce requests. Producer.mu guards it.
type sender struct {
	lane     *lane // while requests are in flight
	requests int
	brokers  map[int32]*pipeline
}

// pipeline is a topic's requests to one broker.
type pipeline struct {
	inFlight int
	written  <-chan struct{} // closed when the last request has its place on the connection
}

const maxRequestBytes = 8 << 20 // after which no further batch is added

// request is a Produce request with one batch for each of some partitions.
type request struct {
	queues  []*partitionQueue
	batches []*batch
	bytes   int
}

// hasSpaceFor keeps a very large record out of a request that has other batches, because the broker may accept it only alone.
func (r *request) hasSpaceFor(q *partitionQueue) bool {
	if r.bytes >= maxRequestBytes || (len(q.waiting) > 0 && q.waiting[0].size >= maxRequestBytes) {
		return false
	}
	return !slices.ContainsFunc(q.batches, func(b *batch) bool { return b.entries[0].size >= maxRequestBytes })
}

// send starts all requests that are possible now, and returns when another one will be, or the zero time.
func (t *topicWriter) send(now time.Time) (due time.Time) {
	for {
		byBroker := map[int32]*request{}
		for _, q := range t.active {
			limit := t.producer.requestLimit(q.leader, now)
			if limit == 0 {
				due = earlier(due, t.producer.throttledUntil[q.leader])
				continue
			}
			r := byBroker[q.leader]
			if pipe := t.sender.brokers[q.leader]; (pipe != nil && pipe.inFlight >= limit) || (r != nil && !r.hasSpaceFor(q)) {
				continue
			}
			b, next := q.nextBatch(now)
			if due = earlier(due, next); b == nil {
				continue
			}
			if r == nil {
				r = &request{}
				byBroker[q.leader] = r
			}
			b.inFlight = true
			q.inFlight++
			r.queues = append(r.queues, q)
			r.batches = append(r.batches, b)
			r.bytes += batchBytes(b.entries)
		}
		if len(byBroker) == 0 {
			return due
		}
		if sticky, ok := t.partitioner.(kgo.TopicPartitionerOnNewBatch); ok {
			sticky.OnNewBatch()
		}
		t.active = append(t.active[1:], t.active[0]) // so that the size limit does not always exclude the same partitions
		for broker, r := range byBroker {
			t.start(broker, r)
		}
	}
}

func (t *topicWriter) start(broker int32, r *request) {
	p := t.producer
	if t.sender.requests++; t.sender.requests == 1 {
		t.sender.lane = p.acquireLane()
	}
	if t.sender.brokers == nil {
		t.sender.brokers = map[int32]*pipeline{}
	}
	pipe := t.sender.brokers[broker]
	if pipe == nil {
		pipe = &pipeline{}
		t.sender.brokers[broker] = pipe
	}
	previous, written := pipe.written, make(chan struct{})
	pipe.written = written
	pipe.inFlight++
	client, id := t.sender.lane.client, t.id
	p.background.Go(func() {
		req := &orderedRequest{ProduceRequest: t.encode(id, r), notify: sync.OnceFunc(func() { close(written) })}
		if previous != nil {
			<-previous
		}
		outcomes, throttle := p.produce(client.Broker(int(broker)), req)
		if client != p.client && outcomes[0].err != nil && outcomes[0].err.Code == kerr.NetworkException {
			client.ForceMetadataRefresh() // the broker may have another address
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.throttle(broker, throttle)
		for i, q := range r.queues {
			q.complete(r.batches[i], outcomes[i])
		}
		pipe.inFlight--
		t.sender.lane.progress = time.Now()
		if t.sender.requests--; t.sender.requests == 0 {
			t.sender.lane.topics--
		}
		t.wake.fire()
	})
}

// encode runs without the lock. It touches only what does not change while a batch is in flight.
func (t *topicWriter) encode(id topicID, r *request) *kmsg.ProduceRequest {
	settings := &t.producer.settings
	req := kmsg.NewPtrProduceRequest()
	req.Acks = settings.acks
	req.TimeoutMillis = int32(settings.requestTimeout.Milliseconds())
	topic := kmsg.ProduceRequestTopic{Topic: t.name, TopicID: id}
	for i, b := range r.batches {
		if b.data == nil {
			b.data = encodeBatch(b.entries, b.producer, b.sequence, settings.compressor)
		}
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: r.queues[i].number, Records: b.data})
	}
	req.Topics = []kmsg.ProduceRequestTopic{topic}
	return req
}

// orderedRequest reports when kgo encodes it, which kgo does for one request of a broker at a time, just before it writes. From then on
// the next request cannot overtake it, and until then it has certainly not been sent.
type orderedRequest struct {
	*kmsg.ProduceRequest
	notify  func()
	encoded atomic.Bool
}

// AppendTo implements kmsg.Request.
func (r *orderedRequest) AppendTo(dst []byte) []byte {
	r.encoded.Store(true)
	r.notify()
	return r.ProduceRequest.AppendTo(dst)
}

// produce returns an outcome for each partition of the request, and the throttle time.
func (p *Producer) produce(broker *kgo.Broker, req *orderedRequest) ([]outcome, time.Duration) {
	defer req.notify()
	var resp kmsg.Response
	var err error
	if p.settings.acks == 0 { // kgo must see the type, or it waits for a response
		resp, err = broker.Request(p.ctx, req.ProduceRequest)
	} else {
		resp, err = broker.Request(p.ctx, req)
	}
	partitions := req.Topics[0].Partitions
	missing := outcome{sent: req.encoded.Load() || p.settings.acks == 0, offset: -1, appendTime: -1}
	if err != nil || p.settings.acks != 0 {
		missing.err = produceError(cmp.Or(err, errNoResult), "")
	}
	outcomes := make([]outcome, len(partitions))
	index := make(map[int32]int, len(partitions))
	for i, partition := range partitions {
		outcomes[i] = missing
		index[partition.Partition] = i
	}
	if err != nil {
		return outcomes, 0
	}
	produced := resp.(*kmsg.ProduceResponse)
	for _, topic := range produced.Topics {
		for _, partition := range topic.Partitions {
			if i, ok := index[partition.Partition]; ok {
				outcomes[i] = readOutcome(&partition)
			}
		}
	}
	return outcomes, time.Duration(produced.ThrottleMillis) * time.Millisecond
}

func readOutcome(p *kmsg.ProduceResponseTopicPartition) outcome {
	result := outcome{sent: true, offset: p.BaseOffset, appendTime: p.LogAppendTime}
	if p.ErrorCode == 0 || p.ErrorCode == kerr.DuplicateSequenceNumber.Code {
		return result
	}
	result.err = produceError(kerr.ErrorForCode(p.ErrorCode), text(p.ErrorMessage))
	if len(p.ErrorRecords) > 0 {
		result.recordErrors = map[int]string{}
		for _, r := range p.ErrorRecords {
			result.recordErrors[int(r.RelativeOffset)] = text(r.ErrorMessage)
		}
	}
	return result
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
