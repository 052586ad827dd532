package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// mover is an application that processes each message of its input exactly once: a transaction has all that comes out of one message, and
// the new position in the input. Messages have no content, so the input is only counted: the position is the number of the next message.
//
// The application runs in processes (moverRun). A new one reads the position that was committed, and begins there. Its predecessor may still
// run: it is a zombie then, which must not get anything committed.
type mover struct {
	s       *Sim
	no      int
	id      string // transactional id, and name of the group that has the position
	version int16  // of transactions: 1 or 2
	latest  *moverRun
	runs    int
	done    bool // the workload has ended, and position is the last one
	// position is that of the latest run when it began.
	position int
}

// moverRun is one process of a mover.
type moverRun struct {
	client
	m         *mover
	producer  machine.Producer
	next      int // number of the message
	sequences map[kafkaproto.TopicPartition]int32
	failed    bool          // a request of the transaction has failed, so that it must be aborted
	over      bool          // nothing more is sent
	slow      time.Duration // before each request: a zombie goes on for long
}

func (s *Sim) addMovers() {
	s.later(dice{s, streamMover, -1}.between(0, s.plan.length*3/2), "delete", s.deleteDoomed)
	for i := range s.plan.movers {
		m := &mover{s: s, no: i, id: fmt.Sprintf("mover%d", i), version: s.plan.transactionVersion}
		s.movers = append(s.movers, m)
		m.startIn(dice{s, streamMover, int32(i)}.between(0, time.Second))
	}
	if s.plan.movers > 0 {
		for i := range 2 {
			a := &auditor{client: client{s: s, name: fmt.Sprintf("auditor%d", i)}}
			a.start()
		}
	}
}

// startIn begins a new process after a while.
func (m *mover) startIn(d time.Duration) {
	before := m.latest
	m.s.later(d, "mover starts", func() {
		if m.latest == before { // else another one has begun meanwhile
			m.start()
		}
	})
}

func (m *mover) start() {
	m.runs++
	r := &moverRun{client: client{s: m.s, name: fmt.Sprintf("%s.%d", m.id, m.runs)}, m: m, sequences: map[kafkaproto.TopicPartition]int32{}}
	m.latest = r
	m.s.note(r.name, "starts")
	r.init()
}

// die ends the latest process without a word, or leaves it running as a zombie. A new one begins.
func (m *mover) die(zombie bool, d dice) {
	if m.latest == nil || m.done {
		return
	}
	if zombie {
		m.latest.slow = d.between(0, 3*time.Second)
		m.s.note(m.latest.name, "is a zombie, slow by %v", m.latest.slow)
	} else {
		m.latest.over = true
		m.s.note(m.latest.name, "dies")
	}
	m.startIn(d.between(0, 2*time.Second))
}

// init requests a producer ID and epoch, which fences all earlier runs. It then reads the position.
func (r *moverRun) init() {
	r.s.producerIDs++
	in := txns.InitProducerID{TransactionalID: r.m.id, Timeout: r.s.plan.transactionTimeout, Producer: machine.NoProducer, NewID: r.s.producerIDs}
	r.coordinate(in, endless, func(v any, err error) {
		if err != nil {
			r.fenced("InitProducerId", err)
			return
		}
		r.producer = v.(machine.Producer)
		r.s.moverOf[kafkaproto.ProducerID(r.producer.ID)] = r.m
		r.readPosition()
	})
}

func (r *moverRun) readPosition() {
	in := groups.OffsetFetch{Group: r.m.id, RequireStable: true, Topics: []groups.OffsetFetchTopic{{Topic: inputTopic, Partitions: []kafkaproto.PartitionID{0}}}}
	r.repeat("read position", r.s.groupPartition(r.m.id), endless, func(l *process, reply func(any)) {
		go l.host.Submit(r.s.groupShard(r.m.id), in, func(v any, err error) {
			if a, ok := v.(groups.OffsetFetchResponse); ok && err == nil {
				v, err = a.Topics[0].Partitions[0], a.Topics[0].Partitions[0].Err
			}
			reply(callResult{v, err})
		})
	}, func(v any, err error) {
		if err != nil {
			r.s.check.fail("%s can't read its position: %v", r.name, err)
			return
		}
		r.next = int(max(v.(groups.FetchedOffset).Offset, 0))
		r.s.note(r.name, "has producer %d, epoch %d, and begins at message %d", r.producer.ID, r.producer.Epoch, r.next)
		r.s.check.txns.positionRead(r.m, r.next)
		r.m.position = r.next
		if r.s.stopping {
			r.m.done, r.over = true, true
			return
		}
		r.begin()
	})
}

// begin processes the next message: what comes out of it goes to some of the partitions, always the same ones.
func (r *moverRun) begin() {
	if r.over {
		return
	}
	if r.s.stopping { // the last run only reads the position: it waits for what is left of the transactions before
		r.over = true
		if r.m.latest == r {
			r.m.start()
		}
		return
	}
	t := r.s.check.txns.begin(r.m, r.next, r.knowsDoomed(), r.dice())
	r.failed = false
	if r.m.version >= 2 {
		r.write(t)
		return
	}
	var places []machine.Place
	for _, part := range t.parts {
		places = append(places, machine.Place{Topic: r.s.topicOf(part.id), Partition: int32(part.id.Partition)})
	}
	places = append(places, machine.Place{Topic: kafkaproto.OffsetsTopic, Partition: r.s.groupShard(r.m.id)})
	r.coordinate(txns.AddPartitions{TransactionalID: r.m.id, Producer: r.producer, Partitions: places, Version: 1}, timeout{requestTimeout, 8}, func(_ any, err error) {
		if err != nil {
			r.restartAfter("AddPartitionsToTxn", err)
			return
		}
		r.write(t)
	})
}

// knowsDoomed reports whether the topic that is deleted during the run exists, as far as the mover knows.
func (r *moverRun) knowsDoomed() bool {
	_, ok := r.image.TopicByID(r.s.doomed)
	return ok
}

// write sends the records to all partitions, and the position to the group, at the same time. Then it ends the transaction.
func (r *moverRun) write(t *transaction) {
	missing := len(t.parts) + 1
	written := func(what string, err error) {
		if err != nil && isFenced(err) {
			r.fenced(what, err)
			return
		}
		if err != nil {
			r.s.note(r.name, "%s: %v", what, err)
			r.failed = true
			if errors.Is(err, kafkaproto.ErrOutOfOrderSequenceNumber) && !r.s.check.txns.waived() {
				r.s.check.fail("%s sends batches in sequence, but got %v", r.name, err)
			}
		}
		r.s.transactionalAckReceived()
		if missing--; missing == 0 {
			r.end(t, !r.failed && !t.aborts)
		}
	}
	for i := range t.parts {
		r.send(&t.parts[i], 0, func(err error) { written("Produce", err) })
	}
	r.commitPosition(func(err error) { written("TxnOffsetCommit", err) })
}

// send sends a partition's batches one after the other.
func (r *moverRun) send(part *transactionPart, batch int, done func(error)) {
	if batch == len(part.batches) {
		done(nil)
		return
	}
	values := part.batches[batch]
	records, err := r.build(r.sequences[part.id], values)
	if err != nil {
		r.s.check.fail("%s: %v", r.name, err)
		return
	}
	id, transactionalID, version := part.id, r.m.id, r.m.produceVersion()
	r.repeat("write", part.id, r.s.plan.timeout, func(l *process, reply func(any)) {
		l.produceInTransaction(id, slices.Clone(records), transactionalID, version, reply) // a log stamps what it gets
	}, func(_ any, err error) {
		if err != nil {
			done(err)
			return
		}
		r.sequences[part.id] += int32(len(values))
		r.send(part, batch+1, done)
	})
}

func (m *mover) produceVersion() int16 {
	if m.version >= 2 {
		return 12
	}
	return 11
}

func (r *moverRun) build(sequence int32, values []string) ([]byte, error) {
	b := kafkaproto.NewBuilder()
	b.ProducerID, b.ProducerEpoch = kafkaproto.ProducerID(r.producer.ID), kafkaproto.ProducerEpoch(r.producer.Epoch)
	b.BaseSequence, b.Transactional = sequence, true
	now := kafkaproto.Timestamp(startOfTime*1000 + r.s.now().Milliseconds())
	for _, v := range values {
		b.Append(kafkaproto.Record{Timestamp: now, Value: []byte(v)})
	}
	return b.Batch()
}

func (r *moverRun) commitPosition(done func(error)) {
	in := groups.TxnOffsetCommit{Group: r.m.id, Producer: r.producer, Generation: -1, Offsets: []groups.CommitOffset{
		{Topic: inputTopic, Offset: kafkaproto.Offset(r.next + 1), LeaderEpoch: kafkaproto.NoLeaderEpoch},
	}}
	r.repeat("commit the position", r.s.groupPartition(r.m.id), r.s.plan.timeout, func(l *process, reply func(any)) { l.commitInTransaction(r.m, in, reply) },
		func(_ any, err error) { done(err) })
}

// end sends EndTxn until it gets a response.
func (r *moverRun) end(t *transaction, commit bool) {
	if t.requested = aborts; commit {
		t.requested = commits
	}
	r.s.producerIDs++
	in := txns.EndTxn{TransactionalID: r.m.id, Producer: r.producer, Commit: commit, Version: r.m.version, NewID: r.s.producerIDs}
	r.coordinate(in, endless, func(v any, err error) {
		if err != nil {
			if !isFenced(err) && (commit || !errors.Is(err, kafkaproto.ErrInvalidTxnState)) {
				r.s.check.fail("%s: EndTxn with commit=%v of a transaction that is open: %v", r.name, commit, err)
			}
			r.fenced("EndTxn", err)
			return
		}
		t.acknowledged = true
		r.s.note(r.name, "message %d: transaction %d has ended, commit=%v", r.next, t.no, commit)
		if next := v.(machine.Producer); r.m.version >= 2 {
			if next.Epoch == r.producer.Epoch {
				r.s.check.fail("%s goes on with epoch %d after the end of a transaction", r.name, next.Epoch)
			}
			r.producer, r.sequences = next, map[kafkaproto.TopicPartition]int32{}
		}
		if commit {
			r.next++
			r.s.check.txns.committed(r.m, r.next)
		} else if r.m.version < 2 && r.failed { // it is unknown which batches were written, so their sequence numbers cannot continue
			r.restartAfter("a transaction", errNet)
			return
		}
		r.s.later(r.dice().between(20*time.Millisecond, 600*time.Millisecond), "next message", r.begin)
	})
}

// fenced ends a run that may write no more: another one has begun, or its transaction has timed out.
func (r *moverRun) fenced(what string, err error) { r.restartAfter(what, err) }

func (r *moverRun) restartAfter(what string, err error) {
	if r.over {
		return
	}
	r.s.note(r.name, "ends after %s: %v", what, err)
	r.over = true
	if r.m.latest == r {
		r.m.startIn(r.dice().between(10*time.Millisecond, 500*time.Millisecond))
	}
}

func isFenced(err error) bool {
	return errors.Is(err, kafkaproto.ErrProducerFenced) || errors.Is(err, kafkaproto.ErrInvalidProducerEpoch) ||
		errors.Is(err, kafkaproto.ErrInvalidProducerIDMapping) || errors.Is(err, kafkaproto.ErrInvalidTxnState)
}

// coordinate sends an input to the coordinator of the transactional id.
func (r *moverRun) coordinate(in any, until timeout, then func(any, error)) {
	at := r.m.coordinator()
	r.repeat(fmt.Sprintf("%T", in), at, until, func(l *process, reply func(any)) {
		go l.txns.Submit(int32(at.Partition), in, func(v any, err error) { reply(callResult{v, err}) })
	}, then)
}

// coordinator is the partition of __transaction_state that has the mover's transactions.
func (m *mover) coordinator() kafkaproto.TopicPartition {
	shard := kafkaproto.CoordinatorPartition(m.id, int32(m.s.plan.transactionShards))
	return kafkaproto.TopicPartition{Topic: m.s.transactions, Partition: kafkaproto.PartitionID(shard)}
}

// timeout is how long a mover waits for each response, and how many attempts it makes; 0 means no limit.
type timeout struct {
	wait  time.Duration
	tries int
}

var endless = timeout{wait: requestTimeout}

// repeat sends a request to the leader of a partition until the response is not a retriable error, or the attempts are
// exhausted.
func (r *moverRun) repeat(what string, at kafkaproto.TopicPartition, until timeout, handle func(l *process, reply func(any)), then func(any, error)) {
	tries := 0
	var try func()
	onResponse := func(v any, err error) {
		if a, ok := v.(callResult); ok && err == nil {
			v, err = a.value, a.err
		}
		tries++
		switch {
		case r.over:
		case err != nil && isTransient(err) && (until.tries == 0 || tries < until.tries):
			r.s.later(r.dice().between(5*time.Millisecond, 300*time.Millisecond), "mover repeats", func() { r.refresh(try) })
		default:
			then(v, err)
		}
	}
	try = func() {
		if r.over {
			return
		}
		to, _ := r.leader(at)
		if to == 0 {
			onResponse(nil, errNet)
			return
		}
		r.call(to, "/"+what, until.wait, handle, onResponse)
	}
	if r.slow > 0 {
		r.s.later(r.dice().between(0, r.slow), "zombie goes on", try)
		return
	}
	try()
}

// isTransient reports whether a client retries a request after an error.
func isTransient(err error) bool {
	if errors.Is(err, errNet) {
		return true
	}
	known := kafkaproto.ErrorForCode(kafkaproto.Code(err))
	return known != nil && known.Retriable || errors.Is(err, kafkaproto.ErrUnstableOffsetCommit) || errors.Is(err, kafkaproto.ErrConcurrentTransactions)
}
