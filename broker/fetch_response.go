package broker

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// findPartition returns the local replica of a partition that a client has named, by topic id or by name.
func (s *Server) findPartition(image *controller.Image, key partitionKey) (*partition.Partition, error) {
	topic, err := findTopic(image, key)
	if err != nil {
		return nil, err
	}
	if key.partition < 0 || int(key.partition) >= len(topic.Partitions) {
		return nil, kafkaproto.ErrUnknownTopicOrPartition
	}
	// A stalled disk keeps the replicas from learning their new roles, so a former leader would still accept the
	// request (stalled_disk.go).
	if topic.Partitions[key.partition].Leader != s.nodeID && hasUnappliedImage(s.quorum) {
		return nil, kafkaproto.ErrNotLeaderOrFollower
	}
	return s.partitions.Partition(kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(key.partition)})
}

func findTopic(image *controller.Image, key partitionKey) (*controller.Topic, error) {
	if key.byID {
		if topic, ok := image.TopicByID(key.id); ok {
			return topic, nil
		}
		return nil, kafkaproto.ErrUnknownTopicID
	}
	if topic, ok := image.Topic(key.name); ok {
		return topic, nil
	}
	return nil, kafkaproto.ErrUnknownTopicOrPartition
}

// respondError fails the whole request with a top-level error, which exists from version 7 on.
func (f *fetch) respondError(err error) {
	resp := kafkaproto.FetchResponse{ErrorCode: kafkaproto.Code(err)}
	chunks, size := kafkaproto.EncodeFetch(f.version, f.r.header.CorrelationID, &resp)
	f.r.replyChunks(chunks, size, nil)
}

// respond builds the response from the results of the last readAll, and completes the request. The log reads then
// belong to the response until it has been sent. respond also releases the session to the client's next fetch, so the
// caller must not use it afterwards.
func (f *fetch) respond(mayBlock bool) {
	f.noteTopics()
	f.notePositions()
	estimate := f.bytesRead()
	if f.throttled(estimate) { // before the records cost disk reads and CPU
		return
	}
	b := newFetchBuilder(f)
	b.finishReads()
	bytes := f.bytesRead()
	if bytes != estimate && !f.session.follower {
		f.r.recordUsage(security.ConsumerByteRate, float64(bytes-estimate))
	}
	f.r.bulk = bytes >= bulkBytes
	b.spareBytes = f.maxBytes - bytes
	for p := f.session.first; p != nil; {
		next := p.next
		b.add(p)
		p = next
	}
	for _, p := range b.withData {
		f.session.moveToEnd(p)
	}
	f.r.chargeResponse(len(b.reads) * partitionCost)
	if !f.r.responsePool().halfFull() {
		f.r.chargeResponse(f.session.backlogged * cursorCost)
	}
	f.session.sentRecords = b.bytes > 0
	if f.cacheSession {
		f.s.sessions.Add(&f.session.entry, f.session.size(), f.s.env.Clock.Now())
		if f.r.conn.forwarded {
			f.r.conn.gatewaySession.Store(f.session.entry.ID())
		}
	}
	// The response that opens a follower's session announces that this leader supports kafkaproto.TagAllFlushed and
	// kafkaproto.TagPipelined.
	b.resp.SessionID = f.session.entry.ID()
	b.resp.AllFlushed = f.full && f.session.follower && b.resp.SessionID != fetchsession.NoID
	b.resp.Pipelined = b.resp.AllFlushed
	if f.session.entry.ID() == fetchsession.NoID {
		f.r.conn.storeSessionless(f.session)
	} else {
		f.s.sessions.EndFetch(&f.session.entry, f, f.session.size())
	}
	if event := f.s.events.Fetched; event != nil {
		event(b.bytes)
	}
	chunks, size := b.encoder.Encode(f.version, f.r.header.CorrelationID, &b.resp)
	if mayBlock {
		f.r.replyChunksInline(chunks, size, b.releaseFunc)
	} else {
		f.r.replyChunks(chunks, size, b.releaseFunc)
	}
}

// finishReads passes the results of all partitions to partition.Finish.
func (b *fetchBuilder) finishReads() {
	for p := b.f.session.first; p != nil; p = p.next {
		if p.result.Read != nil && p.result.Read.Bytes > 0 {
			b.results = append(b.results, &p.result)
		}
	}
	b.f.finishReads(b.f.maxBytes, true, b.results...)
	clear(b.results)
}

func (f *fetch) finishReads(maxBytes int, minOneBatch bool, results ...*partition.ReadResult) {
	pool := f.r.responsePool()
	charge := func(bytes int) int {
		pool.charge(bytes) // so that concurrent fetches see it; the response is charged when it is queued
		return pool.recordAllowance()
	}
	limits := partition.ResponseLimits{MaxBytes: maxBytes, MinOneBatch: minOneBatch, MaxHeld: pool.recordAllowance(), Charge: charge}
	pool.release(partition.Finish(limits, results...))
}

// bulkBytes is the response size from which sendfile is used for smaller spans too. Consumers that keep up usually get
// smaller responses, and so do not prevent log files from being recycled (see lend).
const bulkBytes = 512 << 10

func (f *fetch) bytesRead() (bytes int) {
	for p := f.session.first; p != nil; p = p.next {
		if p.result.Read != nil {
			bytes += p.result.RecordBytes()
		}
	}
	return bytes
}

// throttled sends an empty response and returns true if the client has exceeded a quota. The session's partitions are
// left unchanged.
func (f *fetch) throttled(bytes int) bool {
	if f.session.follower || !f.s.limitsFetches() {
		return false
	}
	millis := f.r.throttle(f.s.quotas.RecordUnlessExceeded(f.r.quota(security.ConsumerByteRate), float64(bytes)))
	if millis == 0 {
		return false
	}
	f.releaseReads()
	resp := kafkaproto.FetchResponse{ThrottleMillis: millis, SessionID: f.session.entry.ID()}
	if f.session.entry.ID() == fetchsession.NoID {
		f.r.conn.storeSessionless(f.session)
	} else {
		f.s.sessions.EndFetch(&f.session.entry, f, f.session.size())
	}
	chunks, size := kafkaproto.EncodeFetch(f.version, f.r.header.CorrelationID, &resp)
	f.r.replyChunks(chunks, size, nil)
	return true
}

// fetchBuilder builds a fetch response, and holds its log reads until it has been sent. Builders are pooled, together
// with their slices.
type fetchBuilder struct {
	f           *fetch
	resp        kafkaproto.FetchResponse
	encoder     kafkaproto.FetchEncoder // owns the memory of the encoded chunks
	results     []*partition.ReadResult // memory for finishReads
	reads       []*log.Read
	withData    []*sessionPartition // the partitions with records in this response, in order
	bytes       int
	spareBytes  int          // what the partitions' reads have left of the request's limit
	key         partitionKey // the topic of the last appended partition
	releaseFunc func()       // release, bound once to avoid an allocation per response
}

var fetchBuilders sync.Pool

func newFetchBuilder(f *fetch) *fetchBuilder {
	b, _ := fetchBuilders.Get().(*fetchBuilder)
	if b == nil {
		b = new(fetchBuilder)
		b.releaseFunc = b.release
	}
	b.f = f
	return b
}

// release frees the log reads and recycles the builder, once the response has been sent or dropped.
func (b *fetchBuilder) release() {
	for _, r := range b.reads {
		r.Release()
	}
	for i := range b.resp.Topics {
		clear(b.resp.Topics[i].Partitions)
	}
	clear(b.reads)
	clear(b.withData)
	*b = fetchBuilder{
		resp: kafkaproto.FetchResponse{Topics: b.resp.Topics[:0]}, encoder: b.encoder,
		results: b.results[:0], reads: b.reads[:0], withData: b.withData[:0], releaseFunc: b.releaseFunc,
	}
	fetchBuilders.Put(b)
}

// add takes over p's read result, and appends it to the response unless an incremental fetch can omit it.
func (b *fetchBuilder) add(p *sessionPartition) {
	result := p.result
	p.result = partition.ReadResult{}
	if result.Read != nil {
		b.reads = append(b.reads, result.Read)
	}
	out := kafkaproto.NewFetchResponsePartition()
	out.Partition = p.key.partition
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = result.HighWatermark, result.LastStable, result.LogStart
	out.TieredEnd = result.TieredEnd
	out.SyncRequired = result.SyncRequired
	if result.Redirected {
		out.PreferredReadReplica = result.Preferred
	}
	p.knownHighWatermark = max(p.knownHighWatermark, result.HighWatermark)
	err := result.Err
	if err == nil && result.Diverging != nil {
		out.DivergingEpoch = kafkaproto.EpochEndOffset{Epoch: result.Diverging.Epoch, EndOffset: result.Diverging.End}
	}
	n := 0
	if err == nil && result.Read != nil {
		n, err = b.addRecords(p, &out, &result)
	}
	if err == nil && b.f.readCommitted || result.Aborted != nil {
		out.AbortedTransactions = abortedTransactions(result.Aborted)
	}
	if p.part != nil {
		p.part.CountFetch(n, b.f.replica >= 0, err != nil)
	}
	if n > 0 {
		b.withData = append(b.withData, p)
		b.bytes += n
		if client := b.f.r.client; client != nil {
			client.Read(p.part.TopicName(), n)
		}
	}
	if b.mustInclude(p, &result, &out, n, err) {
		if err != nil { // a small request can get an error for each partition of a large session
			b.f.r.chargeResponse(partitionCost / 4)
		}
		b.f.traceOutcome(p, err)
		out.ErrorCode = b.f.errorCode(err)
		b.addLeader(&out, p, &result, err)
		b.append(p.key, out)
	}
}

// lend notifies the log of files that the socket may still read after the response has been sent, so that the log does
// not recycle them for new records.
//
// sendfile does not copy a file's bytes. It queues references to the file's pages, and the client gets whatever those
// pages contain when they are transmitted or, on the same machine, received. That can be long after the call has
// returned. If the log had overwritten the file by then, the client would see other records, possibly from topics that
// it is not authorized to read.
//
// A follower reports when it has received all responses (kafkaproto.TagAllReceived), and openSession then returns the
// loan. A consumer's next request is no such proof, because a malicious client could send it before reading the
// response. So a file that was lent to a consumer is overwritten only once the kernel has dropped its pages.
func (f *fetch) lend(read *log.Read, spans []env.Span) {
	for _, span := range spans {
		switch {
		case !f.r.conn.sendsFile(span, f.r.bulk):
		case f.session.follower:
			f.session.loan.Lend(read)
			return
		default:
			read.Lend()
			return
		}
	}
}

// mustInclude reports whether the partition belongs in the response, and records the offsets that the client will know
// afterwards. An incremental response omits a partition that has no records, no error and no other change.
func (b *fetchBuilder) mustInclude(p *sessionPartition, result *partition.ReadResult, out *kafkaproto.FetchResponsePartition, n int, err error) bool {
	include := b.f.full || n > 0 || err != nil || out.DivergingEpoch.Epoch >= 0 || out.PreferredReadReplica >= 0 || !p.offsetsSent(result) ||
		result.SyncIsDue(p.report)
	p.sentHighWatermark, p.sentLogStart, p.sentTieredEnd = out.HighWatermark, out.LogStartOffset, out.TieredEnd
	p.updateDue = false
	if err != nil {
		p.sentHighWatermark = kafkaproto.NoOffset // forces the partition into the next response, so that the client sees the error clear
	}
	return include
}

func (b *fetchBuilder) append(key partitionKey, out kafkaproto.FetchResponsePartition) {
	key.partition = 0
	n := len(b.resp.Topics)
	if n == 0 || b.key != key {
		b.resp.Topics = slices.Grow(b.resp.Topics, 1)[:n+1]
		t := &b.resp.Topics[n]
		t.Topic, t.TopicID, t.Partitions = key.name, key.id, t.Partitions[:0]
		b.key = key
		n++
	}
	t := &b.resp.Topics[n-1]
	t.Partitions = append(t.Partitions, out)
	if event := b.f.s.events.PartitionError; event != nil && out.ErrorCode != 0 {
		event(1, out.ErrorCode) // 1 is the API key of Fetch
	}
}

// addRecords puts the records into out, in the format of the request's version.
func (b *fetchBuilder) addRecords(p *sessionPartition, out *kafkaproto.FetchResponsePartition, result *partition.ReadResult) (n int, err error) {
	if b.f.version < 4 {
		out.RecordBytes, err = b.messageSet(p, result)
		return len(out.RecordBytes), err
	}
	if out.Records, err = result.Read.Spans(); err != nil {
		return 0, err
	}
	b.f.lend(result.Read, out.Records)
	return result.RecordBytes(), nil
}

// errorCode returns err's code in the request's version.
func (f *fetch) errorCode(err error) int16 {
	code := kafkaproto.Code(err)
	if f.version < 6 && code == kafkaproto.ErrKafkaStorageError.Num {
		return kafkaproto.ErrNotLeaderOrFollower.Num // makes an old client refresh its metadata
	}
	return code
}

// addLeader names the new leader if this node does not lead the partition (KIP-951).
func (b *fetchBuilder) addLeader(out *kafkaproto.FetchResponsePartition, p *sessionPartition, result *partition.ReadResult, err error) {
	if b.f.version < 16 || !needsLeaderHint(err) {
		return
	}
	id, epoch := b.f.s.leaderHint(b.f.image, p.key, result.LeaderID, result.LeaderEpoch)
	if id < 0 {
		return
	}
	out.CurrentLeader = kafkaproto.LeaderIDAndEpoch{LeaderID: id, LeaderEpoch: epoch}
	for _, known := range b.resp.Brokers {
		if known.NodeID == id {
			return
		}
	}
	if l, rack, ok := endpoint(b.f.r.conn.topology(b.f.image), id); ok {
		b.resp.Brokers = append(b.resp.Brokers, kafkaproto.ResponseBroker{NodeID: id, Host: l.Host, Port: l.Port, Rack: rack})
	}
}

func abortedTransactions(aborted []log.AbortedTxn) []kafkaproto.AbortedTransaction {
	out := make([]kafkaproto.AbortedTransaction, len(aborted))
	for i, a := range aborted {
		out[i] = kafkaproto.AbortedTransaction{ProducerID: a.Producer, FirstOffset: a.First}
	}
	return out
}
