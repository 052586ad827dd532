package broker

// Produce (key 0): passes record batches from the socket to the log without copying them
//
// Versions: 0-13. One batch per partition from 3; 0-2 carry message sets, which are converted to a batch here. Record errors (KIP-467)
// from 8, the new leader's address beside NOT_LEADER_OR_FOLLOWER (KIP-951) from 10, topic ids (KIP-516) at 13.
//
// Behaviour:
//   - All partitions of a request share its frame. Each holds a reference until the log has written its batch. The last release returns
//     the buffer to its pool.
//   - A partition may complete on any goroutine. The last one to complete finishes the request.
//   - Records are appended in the order of the connection's requests, because its reader goroutine calls Append.
//   - acks=0 gets no response. If a partition rejects the records, the connection is closed, as in Kafka: the client can't be told in
//     another way.
//   - Clients can't write to internal topics (INVALID_TOPIC_EXCEPTION), except one with the client id __admin_client.

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// produce is one Produce request that is being handled. It returns to its pool when the answer has been written.
type produce struct {
	s          *Server
	r          *request
	req        *kmsg.ProduceRequest
	resp       kafkaproto.ProduceResponse
	partitions []producePartition
	release    func() // releases one reference to the frame
	// unanswered counts the partitions without an answer, and the handler until it has called Append for all of them. Under acks=0 it
	// has one of the states below instead.
	unanswered     atomic.Int32
	firstError     atomic.Pointer[error] // under acks=0
	recordErrors   atomic.Int64
	image          *controller.Image
	imageIsCurrent bool  // image has all that was decided before the request came
	denied         error // why no partition of the request may be written; nil if they may

	caught    []caughtBatch // refused by mirrors: see saveCaught
	appending []byte        // the records that the handler is giving to a partition

	// Memory for a request with one partition. Most requests have one.
	onePartition [1]producePartition
	oneRow       [1]kafkaproto.ProduceResponsePartition
	oneTopic     [1]kafkaproto.ProduceResponseTopic

	// Function values that would cost an allocation for each request. They stay when the struct returns to its pool.
	freeFunc         func()                       // free
	onePartitionDone func(partition.AppendResult) // onePartition[0].done
}

var produces sync.Pool

func newProduce() *produce {
	p, _ := produces.Get().(*produce)
	if p == nil {
		p = &produce{}
		p.freeFunc, p.onePartitionDone = p.free, p.onePartition[0].done
	}
	return p
}

// free returns p to the pool. It is called when every partition was answered, and the answer was written or dropped.
func (p *produce) free() {
	*p = produce{freeFunc: p.freeFunc, onePartitionDone: p.onePartitionDone}
	produces.Put(p)
}

// producePartition is one partition of a request, with its place in the response.
type producePartition struct {
	p         *produce
	key       sessionKey
	out       *kafkaproto.ProduceResponsePartition
	err       error
	newLeader partition.AppendResult // only LeaderID and LeaderEpoch, for addLeaders
}

// adminClient is the client id with which Kafka's own tools may write to the topics of coordinators.
const adminClient = "__admin_client"

// maxRecordErrors limits the records that one response names. Further partitions get only an error code and a message.
const maxRecordErrors = 5000

var errAcks = kafkaproto.ErrInvalidRequiredAcks

func handleProduce(s *Server, r *request) {
	req := r.req.(*kmsg.ProduceRequest)
	p := newProduce()
	p.s, p.r, p.req, p.resp.Version = s, r, req, req.Version
	frame := r.frame.Load()
	p.release = frame.release
	p.layOutResponse()
	p.unanswered.Store(int32(len(p.partitions)) + 1)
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
	// If more records follow, one write by the log's writer for all of them is cheaper.
	inline := len(p.partitions) == 1 && !r.conn.in.hasFrame()
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			bytes += len(t.Partitions[j].Records)
			p.append(&p.partitions[n], t.Partitions[j].Records, frame, inline)
			n++
		}
	}
	if len(p.caught) > 0 {
		saveCaught(p, frame)
	}
	if s.events.Produced != nil {
		s.events.Produced(bytes)
	}
	if p.gathersQuestions() {
		s.courier.SendGathered(*req.TransactionID)
	}
	r.releaseFrame()
	if req.Acks == 0 {
		r.throttle(r.use(security.ProducerByteRate, float64(r.bytesIn)))
		p.endUnanswered()
		return
	}
	p.countAnswered()
}

// layOutResponse makes the response with a place for every partition. Each place is filled by one goroutine, so no lock is needed.
func (p *produce) layOutResponse() {
	count := 0
	for i := range p.req.Topics {
		count += len(p.req.Topics[i].Partitions)
	}
	all := p.oneRow[:]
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
			p.partitions[n] = producePartition{p: p, out: out, key: sessionKey{
				byID: p.req.Version >= 13, id: from.TopicID, name: from.Topic, partition: out.Partition,
			}}
			n++
		}
	}
}

// findLeader finds a partition to append to. If this node does not know it or does not lead it, the node's metadata may be older than the
// producer's. So the node asks the controller for all that was decided, at most once for each request, and looks again.
func (p *produce) findLeader(key sessionKey) (*partition.Partition, error) {
	part, err := p.s.findPartition(p.image, key)
	if p.imageIsCurrent || p.s.node.catchUp == nil || err == nil && leads(part) {
		return part, err
	}
	p.s.node.catchUp(p.s.ctx)
	p.image, p.imageIsCurrent = p.s.quorum.Image(), true
	return p.s.findPartition(p.image, key)
}

func leads(p *partition.Partition) bool {
	_, err := p.Epoch()
	return err == nil
}

var errSeveralProducers = kafkaproto.ErrInvalidProducerIDMapping.With("Transactional records contained more than one producer ID")

// transactionalProducers returns 0 if no batch of a request is part of a transaction, 1 if those that are have the same producer id and epoch,
// and 2 if not. A request with such batches needs a transactional id: the rights are checked on it, and its coordinator knows whether the
// transaction of its only producer is open.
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

// authorize checks the rights to append to a topic.
func (p *produce) authorize(key sessionKey) error {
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

// append checks one partition's records and gives them to the partition. With inline, this goroutine may write them to the log itself.
func (p *produce) append(row *producePartition, records []byte, frame *frame, inline bool) {
	var part *partition.Partition
	err := p.authorize(row.key)
	if err == nil {
		part, err = p.findLeader(row.key)
	}
	if err == nil && (p.req.Acks < -1 || p.req.Acks > 1) {
		err = errAcks
	}
	if err == nil && kafkaproto.InternalTopic(part.TopicName()) && textOf(p.r.header.ClientID) != adminClient {
		err = kafkaproto.ErrInvalidTopicException
	}
	converted := false
	if err == nil && p.req.Version < 3 && len(records) > magicPosition && records[magicPosition] < 2 {
		resources.Compute(func() { records, err = kafkaproto.ConvertMessageSet(records, kafkaproto.ConvertOptions{}) })
		converted = true
	}
	if err != nil || p.req.Version < 3 && len(records) == 0 {
		row.done(partition.AppendResult{Err: err, BaseOffset: kafkaproto.NoOffset,
			LogAppendTime: kafkaproto.NoTimestamp, LogStart: kafkaproto.NoOffset, LeaderID: -1})
		return
	}
	req := partition.AppendRequest{
		Records: records, Acks: p.req.Acks, Timeout: time.Duration(p.req.TimeoutMillis) * time.Millisecond,
		CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, Client: true, Version: p.req.Version, Done: p.onePartitionDone, Schemas: p.s.node.schemas,
		AdmitProducer: p.s.memory.producerAdmission(p.r, records),
	}
	if row != &p.onePartition[0] {
		req.Done = row.done
	}
	if inline {
		req.Here = p.r.conn
	}
	if t := p.r.trace; t != nil {
		req.Times, t.Topic = &t.AppendTimes, part.TopicName()
	}
	if p.req.TransactionID != nil {
		req.TransactionalID, req.GatherQuestions = *p.req.TransactionID, p.gathersQuestions()
	}
	if !converted {
		frame.retain()
		req.Release = p.release
	}
	p.appending = records
	part.Append(req)
}

// gathersQuestions says whether the transaction's coordinator is asked once for all partitions, after they have got their records.
func (p *produce) gathersQuestions() bool { return p.req.TransactionID != nil && len(p.partitions) > 1 }

// magicPosition is the position of the magic byte, in message sets and in batches.
const magicPosition = 16

// done is called with a partition's result, on any goroutine.
func (row *producePartition) done(result partition.AppendResult) {
	p, out := row.p, row.out
	row.err = result.Err
	out.BaseOffset, out.LogAppendTime, out.LogStart = result.BaseOffset, result.LogAppendTime, result.LogStart
	if result.Err != nil {
		row.fail(&result)
	}
	if p.req.Acks == 0 {
		p.failUnanswered(result.Err)
		return
	}
	p.countAnswered()
}

func (row *producePartition) fail(result *partition.AppendResult) {
	p, out := row.p, row.out
	err := explainMirror(p.r, result.Err)
	if p.req.TransactionID != nil {
		err = verificationError(err, p.protocol())
	} else if errors.Is(err, partition.ErrMirror) && p.req.Acks != 0 { // told before Append returns
		p.caught = append(p.caught, caughtBatch{row, p.appending})
	}
	if errors.Is(err, kafkaproto.ErrKafkaStorageError) {
		p.s.memory.responses.filesNeeded.Store(true)
	}
	out.ErrorCode = p.errorCode(err)
	// In Kafka other errors have no message.
	if err != result.Err || err == p.denied || len(result.RecordErrors) > 0 || errors.Is(err, kafkaproto.ErrPolicyViolation) {
		out.ErrorMessage = kafkaproto.Message(err)
	}
	if p.recordErrors.Add(int64(len(result.RecordErrors))) <= maxRecordErrors {
		out.RecordErrors = result.RecordErrors
	} else if len(result.RecordErrors) > 0 {
		row.err = kafkaproto.ErrorForCode(out.ErrorCode) // the original refers to the records' errors
	}
	row.newLeader.LeaderID, row.newLeader.LeaderEpoch = result.LeaderID, result.LeaderEpoch
	if event := p.s.events.PartitionError; event != nil {
		event(0, out.ErrorCode)
	}
}

// protocol is what the client knows of transactions.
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
		return kafkaproto.ErrNotLeaderOrFollower.Num // an old client then refreshes its metadata
	}
	return code
}

// countAnswered is called once for each partition and once by the handler. The last call answers the request.
func (p *produce) countAnswered() {
	if p.unanswered.Add(-1) > 0 {
		return
	}
	if p.req.Version >= firstProduceWithLeaders {
		p.addLeaders()
	}
	p.resp.ThrottleMillis = p.r.throttle(p.r.use(security.ProducerByteRate, float64(p.r.bytesIn)))
	p.r.onReleased = p.freeFunc
	p.r.replyAppended(&p.resp)
}

// addLeaders names the new leader of each partition that this node does not lead (KIP-951).
func (p *produce) addLeaders() {
	var image *controller.Image
	for i := range p.partitions {
		row := &p.partitions[i]
		if row.err == nil || !errors.Is(row.err, kafkaproto.ErrNotLeaderOrFollower) {
			continue
		}
		if image == nil {
			image = p.s.quorum.Image()
		}
		id, epoch := p.s.newLeader(image, row.key, row.newLeader.LeaderID, row.newLeader.LeaderEpoch)
		if id < 0 {
			continue
		}
		row.out.CurrentLeader = kafkaproto.LeaderIDAndEpoch{LeaderID: id, LeaderEpoch: epoch}
		p.addBroker(image, id)
	}
}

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

// failUnanswered is called with an error under acks=0. While the handler runs, it only notes the error, and endUnanswered closes the
// connection. After that it closes the connection itself.
func (p *produce) failUnanswered(err error) {
	p.firstError.CompareAndSwap(nil, &err)
	if p.unanswered.Swap(appendFailed) == handlerReturned {
		go p.r.conn.close(errUnanswered(err))
	}
}

// States of unanswered under acks=0, where partitions are not counted.
const (
	appendFailed    = -1
	handlerReturned = -2
)

// endUnanswered ends a request under acks=0, when the handler has called Append for all partitions.
func (p *produce) endUnanswered() {
	if p.unanswered.Swap(handlerReturned) != appendFailed {
		p.r.noReply()
		return
	}
	p.r.hangUp(errUnanswered(*p.firstError.Load()))
}

func errUnanswered(err error) error {
	return kafkaproto.ErrNetworkException.With("produce request with acks=0 failed: %w", err)
}
