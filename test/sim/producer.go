package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// producer writes to all partitions of a topic, and reports the responses to the checkers. An idempotent producer has
// up to five batches in flight per partition, and retries failed ones in order until they are acknowledged. Any other
// has one batch in flight; with acks=all it retries a failed one a few times, and with acks=1 never.
type producer struct {
	client
	id         int
	topic      *topic
	acks       int16
	idempotent bool
	queues     []*partitionQueue
	pace       time.Duration // between two batches, on average
}

// partitionQueue is a producer's queue for one partition.
type partitionQueue struct {
	p        *producer
	id       kafkaproto.TopicPartition
	waiting  []*outBatch // in order; the first inFlight of them are on their way
	inFlight int
	at       int32 // the node that the batches on their way were sent to
	starts   int   // and how often it had been started then
	attempt  int   // of connecting to it; see pipe
	draining bool  // a batch has failed: the next is sent when none is on its way any more
	paused   bool
	ended    bool
	made     int   // records
	sequence int32 // of the next record
}

// outBatch is a batch and whether it was acknowledged.
type outBatch struct {
	values   []string
	sequence int32
	flying   bool
	acked    bool
	tries    int
}

const (
	maxUnacked  = 5
	produceLane = "/produce"
)

func (s *Sim) addProducers() {
	for i := range s.plan.producers {
		p := &producer{client: client{s: s, name: fmt.Sprintf("p%d", i)}, id: i + 1, topic: s.topics[i%len(s.topics)], acks: replication.AcksAll}
		d := p.dice()
		p.idempotent = d.percent(60)
		if !p.idempotent && d.percent(40) {
			p.acks = replication.AcksLeader
		}
		p.pace = d.between(200*time.Millisecond, 900*time.Millisecond)
		for n := range p.topic.partitions {
			p.queues = append(p.queues, &partitionQueue{p: p, id: p.topic.partition(n)})
		}
		s.producers = append(s.producers, p)
		s.later(d.between(0, p.pace), "produce", p.produce)
	}
}

// produce makes a batch now and then.
func (p *producer) produce() {
	if p.s.stopping {
		return
	}
	d := p.dice()
	p.s.later(d.between(p.pace/4, p.pace*7/4), "produce", p.produce)
	l := p.queues[d.below(len(p.queues))]
	if l.ended || len(l.waiting) >= 4*maxUnacked {
		return
	}
	b := &outBatch{sequence: l.sequence}
	for range 1 + d.below(9) {
		b.values = append(b.values, fmt.Sprintf("p%d/%d/%d/%s", p.id, l.id.Partition, l.made, padding[:d.below(len(padding))]))
		l.made++
	}
	l.sequence += int32(len(b.values))
	l.waiting = append(l.waiting, b)
	p.s.check.sending(l.id, b.values)
	l.send()
}

var padding = strings.Repeat("x", 160)

// send sends as many batches as are allowed to be on their way.
func (l *partitionQueue) send() {
	maxInFlight := 1
	if l.p.idempotent {
		maxInFlight = maxUnacked
	}
	// A broker remembers the last five batches of a producer. So no batch is sent that is more than five after the first unacknowledged one.
	for i := 0; i < min(len(l.waiting), maxInFlight) && !l.draining && !l.paused; i++ {
		if b := l.waiting[i]; !b.flying && !b.acked {
			to, _ := l.p.leader(l.id)
			if to == 0 {
				l.pause()
				return
			}
			// A new leader that does not know the producer accepts any first sequence, as in Kafka. So, like franz-go,
			// the producer sends nothing to it while a batch is in flight to the old leader. A restarted leader counts
			// as a new one: the connection to its previous process is broken, and the batches in flight there fail. So
			// do all that were sent on a connection that could not be established.
			starts, attempt := l.p.s.node(to).starts, l.p.s.net.pipe(conn{clientHost, to, l.p.name + produceLane}).attempt
			if l.inFlight > 0 && (to != l.at || starts != l.starts || attempt != l.attempt) {
				return
			}
			l.at, l.starts, l.attempt = to, starts, attempt
			l.sendOne(b, to)
		}
	}
}

// pause backs off and refreshes the metadata before anything else is sent.
func (l *partitionQueue) pause() {
	if l.paused {
		return
	}
	l.paused = true
	l.p.s.later(l.p.dice().between(10*time.Millisecond, 150*time.Millisecond), "producer refreshes", func() {
		l.p.refresh(func() {
			l.paused = false
			l.send()
		})
	})
}

func (l *partitionQueue) sendOne(b *outBatch, to int32) {
	b.flying = true
	b.tries++
	l.inFlight++
	records, err := l.build(b)
	if err != nil {
		l.p.s.check.fail("%s: %v", l.p.name, err)
		return
	}
	id, acks := l.id, l.p.acks
	l.p.call(to, produceLane, requestTimeout, func(at *process, reply func(any)) { at.produce(id, records, b.values[0], acks, reply) }, func(v any, err error) {
		b.flying = false
		l.inFlight--
		r, ok := v.(partition.AppendResult)
		if err == nil && ok {
			err = r.Err
		}
		l.handleResponse(b, to, r.BaseOffset, err)
	})
}

func (l *partitionQueue) build(b *outBatch) ([]byte, error) {
	bb := kafkaproto.NewBuilder()
	if l.p.idempotent {
		bb.ProducerID, bb.ProducerEpoch, bb.BaseSequence = kafkaproto.ProducerID(l.p.id), 0, b.sequence
	}
	now := kafkaproto.Timestamp(startOfTime*1000 + l.p.s.now().Milliseconds())
	for _, v := range b.values {
		bb.Append(kafkaproto.Record{Timestamp: now, Value: []byte(v)})
	}
	return bb.Batch()
}

// handleResponse handles the response to a batch, or its failure.
func (l *partitionQueue) handleResponse(b *outBatch, to int32, base kafkaproto.Offset, err error) {
	c := &l.p.s.check
	if l.ended {
		return
	}
	if err == nil {
		b.acked = true
		c.acked(l.id, l.p, base, b.values)
		l.p.s.note(l.p.name, "%s %s acks=%d at %d: %d records", l.p.s.name(l.id), b.values[0][:strings.LastIndexByte(b.values[0], '/')], l.p.acks, base, len(b.values))
	} else {
		l.p.s.note(l.p.name, "%s %s at node %d: %v", l.p.s.name(l.id), b.values[0][:strings.LastIndexByte(b.values[0], '/')], to, kafkaproto.ErrorForCode(kafkaproto.Code(err)))
		l.failed(b, err)
	}
	for len(l.waiting) > 0 && l.waiting[0].acked {
		l.waiting = l.waiting[1:]
	}
	if l.inFlight == 0 && l.draining {
		l.draining = false
		l.pause()
	}
	l.send()
}

// failed decides whether a batch is sent again.
func (l *partitionQueue) failed(b *outBatch, err error) {
	l.draining = true
	if !l.p.idempotent {
		if l.p.acks == replication.AcksLeader || b.tries > 3 && !l.p.s.stopping {
			b.acked = true // given up; it may be in the log or not
		}
		return
	}
	first := l.waiting[0] == b
	if !first {
		return // earlier batches are not acknowledged yet
	}
	for _, bad := range []error{kafkaproto.ErrOutOfOrderSequenceNumber, kafkaproto.ErrUnknownProducerID, kafkaproto.ErrInvalidProducerEpoch, kafkaproto.ErrDuplicateSequenceNumber} {
		if errors.Is(err, bad) {
			l.p.s.check.producerRejected(l.id, l.p, b, err)
			l.waiting, l.ended = nil, true // a client would begin a new epoch; here nothing more is sent
			return
		}
	}
}

// drained reports whether all batches are acknowledged or abandoned.
func (p *producer) drained() bool {
	for _, l := range p.queues {
		if len(l.waiting) > 0 {
			return false
		}
	}
	return true
}
