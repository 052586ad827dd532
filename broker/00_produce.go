package broker

// Produce (key 0): appends record batches to partitions, without copying them between the request buffer and the log
//
// Versions: 0-13. From 3 on, each partition has exactly one batch; 0-2 carry message sets, which this handler converts
// to a batch. Record errors (KIP-467) from 8, the new leader's address with NOT_LEADER_OR_FOLLOWER (KIP-951) from 10,
// topic ids (KIP-516) in 13.
//
// Behaviour:
//   - Requests are pipelined, but their records are appended in request order, because the connection's reader
//     goroutine calls Append.
//   - acks=0 gets no response. If a partition rejects the records, the connection is closed, as in Kafka, because there
//     is no other way to notify the client.
//   - Writes to internal topics fail with INVALID_TOPIC_EXCEPTION, unless the client id is __admin_client.
//   - Before it reports an unknown partition or NOT_LEADER_OR_FOLLOWER, the broker refreshes its metadata once
//     (findLeader).
//
// The handler covers authorization, partition lookup and the response. Package partition validates the batches, appends
// them, and waits for the acks, which Kafka does in ReplicaManager.appendRecords and DelayedProduce.

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// produce is one Produce request in progress. It has two independent lifetimes to manage:
//
//   - The records. All batches point into the request's frame. Each partition holds a reference to the frame until the
//     log has written its batch, and the handler drops the request's own reference before it returns. So with acks=all,
//     the buffer can be reused before replication has finished.
//   - The response. Partitions finish in any order and on any goroutine, even before Append returns. Each writes only
//     its own entry of the response and then decrements pending. The one that reaches zero completes the request.
//
// The struct returns to producePool after the response has been written. With acks=0 it is left to the garbage
// collector, because partitions do not report success and an error may arrive at any time.
type produce struct {
	s          *Server
	r          *request
	req        *kmsg.ProduceRequest
	resp       kafkaproto.ProduceResponse
	partitions []producePartition
	release    func() // drops one reference to the frame
	// pending counts the partitions without a result, plus one for the handler until it has called Append for all of
	// them. With acks=0 nothing is counted, and it is set to appendFailed or handlerReturned instead.
	pending         atomic.Int32
	firstError      atomic.Pointer[error] // used only with acks=0
	recordErrors    atomic.Int64
	image           *controller.Image
	imageIsCurrent  bool  // image includes all metadata committed before the request arrived
	denied          error // if set, every partition fails with this error
	referencedBytes int   // by how much the records exceed the references that a gateway has sent for them

	mirrorRejected []rejectedBatch // batches that hit a cluster switchover; see retryAfterSwitch
	appending      []byte          // the records that the handler is currently passing to Append

	// Embedded storage, which saves allocations for the common request with a single partition.
	onePartition [1]producePartition
	oneEntry     [1]kafkaproto.ProduceResponsePartition
	oneTopic     [1]kafkaproto.ProduceResponseTopic

	// Method values, bound once because binding allocates. They survive reuse of the struct.
	freeFunc         func()                       // free
	onePartitionDone func(partition.AppendResult) // onePartition[0].done
}

var producePool sync.Pool

func newProduce() *produce {
	p, _ := producePool.Get().(*produce)
	if p == nil {
		p = &produce{}
		p.freeFunc, p.onePartitionDone = p.free, p.onePartition[0].done
	}
	return p
}

// free returns p to its pool. It is called once the response has been written or dropped.
func (p *produce) free() {
	*p = produce{freeFunc: p.freeFunc, onePartitionDone: p.onePartitionDone}
	producePool.Put(p)
}

// producePartition is one partition of a Produce request, with a pointer to its entry in the response.
type producePartition struct {
	p          *produce
	key        partitionKey
	topic      string // its name, once the partition has been found
	out        *kafkaproto.ProduceResponsePartition
	err        error
	failed     atomic.Bool            // err is set; unlike err, the handler may read it while the append is in progress
	leaderHint partition.AppendResult // only LeaderID and LeaderEpoch are set; see addLeaders
}

// maxRecordErrors limits the per-record errors in one response. Further partitions get only an error code and a
// message.
const maxRecordErrors = 5000

var errAcks = kafkaproto.ErrInvalidRequiredAcks

// handleProduce starts an append for each partition, and returns without waiting for the acks.
func handleProduce(s *Server, r *request) {
	req := r.req.(*kmsg.ProduceRequest)
	p := newProduce()
	p.s, p.r, p.req, p.resp.Version = s, r, req, req.Version
	frame := r.frame.Load()
	p.release = frame.release
	p.prepareResponse()
	p.pending.Store(int32(len(p.partitions)) + 1)
	p.image = s.quorum.Image()
	switch producers := transactionalProducers(req); {
	case req.TransactionID == nil && producers > 0:
		p.denied = kafkaproto.ErrTransactionalIDAuthorizationFailed
	case producers > 1:
		p.denied = errSeveralProducers
	}
	if r.trace != nil {
		r.trace.noteRecords(req)
	}
	n, bytes := 0, 0
	// An inline append writes the log on this goroutine, which saves waking the log's writer. It is used only for a
	// lone batch. If more partitions or requests follow, it is cheaper to let the writer combine them into one write.
	inline := len(p.partitions) == 1 && !r.conn.in.hasBufferedFrame()
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			bytes += len(t.Partitions[j].Records)
			p.appendPartition(&p.partitions[n], t.Partitions[j].Records, frame, inline)
			n++
		}
	}
	if len(p.mirrorRejected) > 0 {
		retryAfterSwitch(p, frame)
	}
	if s.events.Produced != nil {
		s.events.Produced(bytes + p.referencedBytes)
	}
	if p.batchesVerification() {
		s.courier.SendGathered(*req.TransactionID)
	}
	// From here on, only the partitions' references keep the frame alive.
	r.releaseFrame()
	if req.Acks == 0 {
		delay := r.recordUsage(security.ProducerByteRate, float64(r.bytesIn+p.referencedBytes))
		if delay > 0 { // as in Kafka, request_percentage does not throttle acks=0
			r.muteFor(security.ProducerByteRate, delay)
		}
		p.finishAcksZero()
		return
	}
	p.decrementPending()
}

// prepareResponse allocates the response, with an entry for every partition. Only one goroutine fills each entry, so no
// lock is needed.
func (p *produce) prepareResponse() {
	count := 0
	for i := range p.req.Topics {
		count += len(p.req.Topics[i].Partitions)
	}
	all := p.oneEntry[:]
	p.partitions, p.resp.Topics = p.onePartition[:], p.oneTopic[:]
	if count != 1 || len(p.req.Topics) != 1 {
		p.partitions, all = make([]producePartition, count), make([]kafkaproto.ProduceResponsePartition, count)
		p.resp.Topics = make([]kafkaproto.ProduceResponseTopic, len(p.req.Topics))
	}
	n := 0
	for i := range p.req.Topics {
		from, to := &p.req.Topics[i], &p.resp.Topics[i]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = all[n : n+len(from.Partitions) : n+len(from.Partitions)]
		for j := range from.Partitions {
			out := &to.Partitions[j]
			*out = kafkaproto.NewProduceResponsePartition(from.Partitions[j].Partition)
			p.partitions[n] = producePartition{p: p, out: out, key: partitionKey{
				byID: p.req.Version >= 13, id: from.TopicID, name: from.Topic, partition: out.Partition,
			}}
			n++
		}
	}
}

// findLeader returns the local replica to append to. It may still be a follower, in which case Append rejects the
// records. If this node does not know the partition or does not lead it, its metadata may be older than the producer's.
// It therefore catches up with the controller, at most once per request, and looks again.
//
// After a change of leader, a connection can have thousands of misdirected requests, and each catch-up may take 100 ms. So one that
// confirms the rejection holds for misdirectedTime.
func (p *produce) findLeader(key partitionKey) (*partition.Partition, error) {
	part, err := p.s.findPartition(p.image, key)
	if p.imageIsCurrent || p.s.node.catchUp == nil || err == nil && leads(part) {
		return part, err
	}
	c := p.r.conn
	if isMisdirected(part, err) && p.r.received.Sub(c.misdirected) < misdirectedTime {
		return part, err
	}
	p.s.node.catchUp(p.s.ctx)
	p.image, p.imageIsCurrent = p.s.quorum.Image(), true
	part, err = p.s.findPartition(p.image, key)
	if isMisdirected(part, err) {
		c.misdirected = p.s.env.Clock.Now()
	}
	return part, err
}

const misdirectedTime = time.Second

// isMisdirected reports whether findPartition has found a partition that this node does not lead.
func isMisdirected(part *partition.Partition, err error) bool {
	return err == nil && !leads(part) || errors.Is(err, kafkaproto.ErrNotLeaderOrFollower)
}

// leads reports whether this node is the partition's leader.
func leads(p *partition.Partition) bool {
	_, err := p.Epoch()
	return err == nil
}

var errSeveralProducers = kafkaproto.ErrInvalidProducerIDMapping.With("Transactional records contained more than one producer ID")

// transactionalProducers returns 0 if the request has no transactional batch, 1 if all its transactional batches have
// the same producer id and epoch, and 2 otherwise. Such batches require a transactional id and a single producer: ACLs
// are checked on that id, and its coordinator can verify the transaction of only one producer.
func transactionalProducers(req *kmsg.ProduceRequest) int {
	var first kafkaproto.Batch
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			b := kafkaproto.Batch(req.Topics[i].Partitions[j].Records)
			switch {
			case len(b) < kafkaproto.BatchHeaderLen || b[magicPosition] != 2 || !b.IsTransactional():
			case first == nil:
				first = b
			case b.ProducerID() != first.ProducerID() || b.ProducerEpoch() != first.ProducerEpoch():
				return 2
			}
		}
	}
	if first == nil {
		return 0
	}
	return 1
}

// authorize checks WRITE on the transactional id, if there is one, and on the topic.
func (p *produce) authorize(key partitionKey) error {
	if p.denied != nil {
		return p.denied
	}
	if p.req.TransactionID != nil {
		if err := p.r.authorize(writeTransactionalID, *p.req.TransactionID); err != nil {
			return err
		}
	}
	return p.r.authorizeTopic(writeTopic, p.image, key)
}

// appendPartition makes the request-level checks for one partition, and passes its records to Partition.Append. The
// result arrives in pp.done. If inline is set, this goroutine may write the records to the log itself.
func (p *produce) appendPartition(pp *producePartition, records []byte, frame *frame, inline bool) {
	var part *partition.Partition
	err := p.authorize(pp.key)
	if err == nil {
		part, err = p.findLeader(pp.key)
	}
	if err == nil && (p.req.Acks < -1 || p.req.Acks > 1) {
		err = errAcks
	}
	if err == nil && reservedTopic(part.TopicName(), textOf(p.r.header.ClientID)) {
		err = kafkaproto.ErrInvalidTopicException
	}
	converted := false
	if err == nil && p.req.Version < 3 && len(records) > magicPosition && records[magicPosition] < 2 {
		resources.Compute(len(records), func() { records, err = kafkaproto.ConvertMessageSet(records, kafkaproto.ConvertOptions{}) })
		converted = true
	}
	if err != nil || p.req.Version < 3 && len(records) == 0 {
		pp.done(partition.AppendResult{Err: err, BaseOffset: kafkaproto.NoOffset,
			LogAppendTime: kafkaproto.NoTimestamp, LogStart: kafkaproto.NoOffset, LeaderID: -1})
		return
	}
	req := partition.AppendRequest{
		Records: records, Acks: p.req.Acks, Timeout: time.Duration(p.req.TimeoutMillis) * time.Millisecond,
		CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, Client: true, Version: p.req.Version, Done: p.onePartitionDone, Schemas: p.s.node.schemas,
		Backlog:       frame.backlog,
		AdmitProducer: p.s.memory.producerAdmission(p.r, records),
		Sampler:       &p.r.conn.sampler,
		Reference:     p.r.conn.forwarded && p.acceptReference(part, records),
	}
	if part.Diskless() {
		req.HeldBytes = p.r.conn.beginUpload(frame)
		if p.r.conn.forwarded && p.req.Acks != 0 {
			req.Abandoned = p.r.conn.isDisconnected
		}
		if !req.Reference {
			p.r.conn.noteUpload(p.s.partitions.Diskless(), records)
		}
	}
	if pp != &p.onePartition[0] {
		req.Done = pp.done
	}
	if inline {
		req.Here = p.r.conn
	}
	if t := p.r.trace; t != nil {
		req.Times, t.Topic = &t.AppendTimes, part.TopicName()
	}
	if p.req.TransactionID != nil {
		req.TransactionalID, req.GatherQuestions = *p.req.TransactionID, p.batchesVerification()
	}
	// Converted records are a copy, and need no reference to the frame.
	if !converted {
		frame.retain()
		req.Release = p.release
	}
	if p.req.Acks != -1 { // the lease may have ended since dispatch, and a resuming leader admits only acks=all
		p.s.partitions.AwaitResumed(p.r.conn.ctx)
	}
	p.appending = records
	pp.topic = part.TopicName()
	batch := describeBatch(p.req, records, req.Reference)
	part.Append(req)
	if !pp.failed.Load() { // a partition rejects invalid records before Append returns
		p.r.client.Wrote(part.TopicName(), batch)
		if p.req.Acks == 0 { // done gets no success
			p.r.noteOutcome(0, pp.topic, pp.key.partition)
		}
	}
}

// batchesVerification reports whether the partitions' transaction verifications (KIP-890) are collected, and sent to
// the coordinator as one request after all Append calls.
func (p *produce) batchesVerification() bool {
	return p.req.TransactionID != nil && len(p.partitions) > 1
}

// magicPosition is the offset of the magic byte, which is the same in message sets and record batches.
const magicPosition = 16

// done receives a partition's result. It may run on any goroutine, and must not block. With acks=0 it is called only
// for errors.
func (pp *producePartition) done(result partition.AppendResult) {
	p, out := pp.p, pp.out
	pp.err = result.Err
	out.BaseOffset, out.LogAppendTime, out.LogStart = result.BaseOffset, result.LogAppendTime, result.LogStart
	if result.Err != nil {
		pp.fail(&result)
	} else {
		p.r.noteOutcome(0, pp.topic, pp.key.partition)
	}
	if p.req.Acks == 0 {
		p.failAcksZero(result.Err)
		return
	}
	p.decrementPending()
}

// tooLargeMessage adds the size and the limit to the text that Kafka's clients show for MESSAGE_TOO_LARGE without a message.
func tooLargeMessage(err error) *string {
	detail := kafkaproto.Message(err)
	if detail == nil {
		return nil
	}
	return new("The request included a message larger than the max message size the server will accept: " + *detail)
}

// fail stores an append error in the partition's response entry, translated for the client's version.
func (pp *producePartition) fail(result *partition.AppendResult) {
	p, out := pp.p, pp.out
	pp.failed.Store(true)
	err := explainMirror(p.r, result.Err)
	if p.req.TransactionID != nil {
		err = verificationError(err, p.protocol())
	} else if errors.Is(err, partition.ErrMirror) && p.req.Acks != 0 { // reported before Append returns, so this is the handler's goroutine
		p.mirrorRejected = append(p.mirrorRejected, rejectedBatch{pp, p.appending})
	}
	storeFailed := errors.Is(err, diskless.ErrUnavailable)
	if errors.Is(err, kafkaproto.ErrKafkaStorageError) && !storeFailed {
		p.s.memory.responses.filesNeeded.Store(true)
	}
	out.ErrorCode = p.errorCode(err)
	p.r.traceRejectedBatch(pp.key, err)
	// As in Kafka, most errors have no message.
	if err != result.Err || err == p.denied || len(result.RecordErrors) > 0 || errors.Is(err, kafkaproto.ErrPolicyViolation) || storeFailed {
		out.ErrorMessage = kafkaproto.Message(err)
	} else if errors.Is(err, kafkaproto.ErrMessageTooLarge) {
		out.ErrorMessage = tooLargeMessage(err)
	}
	if p.recordErrors.Add(int64(len(result.RecordErrors))) <= maxRecordErrors {
		out.RecordErrors = result.RecordErrors
	} else if len(result.RecordErrors) > 0 {
		pp.err = kafkaproto.ErrorForCode(out.ErrorCode) // drops the original error, which keeps the record errors in memory
	}
	pp.leaderHint.LeaderID, pp.leaderHint.LeaderEpoch = result.LeaderID, result.LeaderEpoch
	if event := p.s.events.PartitionError; event != nil {
		event(0, out.ErrorCode) // 0 is the API key of Produce
	}
}

// protocol returns the transaction protocol that the request's version implies.
func (p *produce) protocol() transactionProtocol {
	switch {
	case p.req.Version >= 12:
		return brokerAddsPartitions
	case p.req.Version >= 11:
		return knowsAbortable
	}
	return addsPartitionsItself
}

// errorCode returns err's code in the request's version.
func (p *produce) errorCode(err error) int16 {
	code := kafkaproto.Code(err)
	if p.req.Version < 4 && code == kafkaproto.ErrKafkaStorageError.Num {
		return kafkaproto.ErrNotLeaderOrFollower.Num // makes an old client refresh its metadata
	}
	return code
}

// decrementPending is called once for each partition, when it has its result, and once by the handler. The last call
// adds leader hints and the throttle time, and completes the request. p may be recycled at any time after that.
func (p *produce) decrementPending() {
	if p.pending.Add(-1) > 0 {
		return
	}
	if p.req.Version >= firstProduceWithLeaders {
		p.addLeaders()
	}
	p.resp.ThrottleMillis = p.r.throttle(p.r.recordUsage(security.ProducerByteRate, float64(p.r.bytesIn+p.referencedBytes)))
	p.r.onReleased = p.freeFunc
	p.r.replyBody(&p.resp)
}

// addLeaders adds the current leader to each partition that failed with NOT_LEADER_OR_FOLLOWER (KIP-951).
func (p *produce) addLeaders() {
	var image *controller.Image
	for i := range p.partitions {
		pp := &p.partitions[i]
		if pp.err == nil || !errors.Is(pp.err, kafkaproto.ErrNotLeaderOrFollower) {
			continue
		}
		if image == nil {
			image = p.s.quorum.Image()
		}
		id, epoch := p.s.leaderHint(image, pp.key, pp.leaderHint.LeaderID, pp.leaderHint.LeaderEpoch)
		if id < 0 {
			continue
		}
		pp.out.CurrentLeader = kafkaproto.LeaderIDAndEpoch{LeaderID: id, LeaderEpoch: epoch}
		p.addBroker(image, id)
	}
}

// addBroker adds a broker's endpoint to the response, unless it is already there.
func (p *produce) addBroker(image *controller.Image, id int32) {
	for i := range p.resp.Brokers {
		if p.resp.Brokers[i].NodeID == id {
			return
		}
	}
	if l, rack, ok := endpoint(p.r.conn.topology(image), id); ok {
		p.resp.Brokers = append(p.resp.Brokers, kafkaproto.ResponseBroker{NodeID: id, Host: l.Host, Port: l.Port, Rack: rack})
	}
}

// failAcksZero handles an append error with acks=0, which must close the connection. The error races with the handler's
// return, and the swap on pending decides which side closes. If the handler is still running, finishAcksZero does it.
// Otherwise a new goroutine does, because the caller must not block.
func (p *produce) failAcksZero(err error) {
	p.firstError.CompareAndSwap(nil, &err)
	if p.pending.Swap(appendFailed) == handlerReturned {
		go p.r.conn.drain(errAcksZeroFailed(err))
	}
}

// Values of produce.pending with acks=0.
const (
	appendFailed    = -1
	handlerReturned = -2
)

// finishAcksZero completes an acks=0 request after the handler has called Append for all partitions. If one has already
// failed, the connection is closed after the earlier responses.
func (p *produce) finishAcksZero() {
	if p.pending.Swap(handlerReturned) != appendFailed {
		p.r.noReply()
		return
	}
	p.r.closeInsteadOfReply(errAcksZeroFailed(*p.firstError.Load()))
}

func errAcksZeroFailed(err error) error {
	return kafkaproto.ErrNetworkException.With("produce request with acks=0 failed: %w", err)
}
