package broker

// ListOffsets (key 2): looks up offsets by timestamp, and the start and end offsets of partitions
//
// Versions: 0-11. Isolation levels (KIP-98) from 2, leader epochs (KIP-320) from 4, OFFSET_NOT_AVAILABLE (KIP-207)
// instead of LEADER_NOT_AVAILABLE from 5.
//
// Behaviour:
//   - Negative timestamps are special: -1 is the latest offset, -2 the log start offset, -3 the record with the highest
//     timestamp (KIP-734, from version 7), -4 the local log start offset (KIP-405, from 8), -5 the last tiered offset
//     (KIP-1005, from 9), and -6 the first offset that is not tiered (KIP-1023, from 11). In earlier versions they get
//     UNSUPPORTED_VERSION.
//   - A duplicate partition gets a single entry, with INVALID_REQUEST.
//   - Lookups of the latest offset can carry a consumer lag query (kafkaproto.TagUnreadFrom). That of a coordinator needs
//     CLUSTER_ACTION (kafkaproto.TagBacklog).
//   - In a topic with delivery.delay.ms, the latest offset is that of the first record that is not due yet
//     (partition/delay.go). A timestamp is a due time, and selects no offset past that one.
//   - Lookups of the latest offset can also count or list waiting records (delay.go), list blocked keys (key_queues.go), and report
//     kafkaproto.TagPackingSaving.
//
// Limitations:
//   - Version 0 returns up to max_num_offsets offsets, newest first. Kafka returns segment base offsets, but StreamBus
//     has no such segments. It returns the offset that later versions would return, and the log start offset.
//   - Lookups that wait for the object store run concurrently (KIP-1075), and share one deadline. The request's own timeout
//     (version 10) can only shorten remote.list.offsets.request.timeout.ms.

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
)

func handleListOffsets(s *Server, r *request) {
	req := r.req.(*kmsg.ListOffsetsRequest)
	resp := kmsg.NewPtrListOffsetsResponse()
	l := offsetListing{s: s, r: r, req: req, image: s.quorum.Image(), duplicates: duplicatePartitions(req)}
	for i := range req.Topics {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = req.Topics[i].Topic
		topic.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, 0, len(req.Topics[i].Partitions)) // lookups point into it
		for j := range req.Topics[i].Partitions {
			if p := &req.Topics[i].Partitions[j]; !l.alreadyListed(topic.Topic, p.Partition) {
				topic.Partitions = append(topic.Partitions, kmsg.NewListOffsetsResponseTopicPartition())
				l.start(topic.Topic, p, &topic.Partitions[len(topic.Partitions)-1])
			}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	if l.lookups != nil {
		_ = l.lookups.Wait() // each partition has its own error
	}
	r.reply(resp)
}

// offsetListing is one ListOffsets request that is being handled.
type offsetListing struct {
	s                *Server
	r                *request
	req              *kmsg.ListOffsetsRequest
	image            *controller.Image
	duplicates       map[partitionKey]bool // true for partitions that the request lists more than once
	listedDuplicates map[partitionKey]bool // duplicates that are already in the response
	backoffRanges    int                   // in the response so far
	keyQueues        int                   // likewise
	lookups          *objstore.Transfers   // nil until one may wait for the object store
	deadline         time.Time             // of all such lookups
	lookupDeadline   time.Time             // of kafkaproto.TagBacklog
}

// alreadyListed reports whether a duplicate partition is already in the response. If not, it records that the caller is
// adding it.
func (l *offsetListing) alreadyListed(topic string, partition int32) bool {
	key := partitionKey{name: topic, partition: partition}
	if !l.duplicates[key] {
		return false
	}
	if l.listedDuplicates == nil {
		l.listedDuplicates = map[partitionKey]bool{}
	}
	before := l.listedDuplicates[key]
	l.listedDuplicates[key] = true
	return before
}

// duplicatePartitions returns a map that is true for each partition that the request lists more than once. It returns
// nil for version 0, which allows duplicates.
func duplicatePartitions(req *kmsg.ListOffsetsRequest) map[partitionKey]bool {
	if req.Version == 0 {
		return nil
	}
	seen := map[partitionKey]bool{}
	for i := range req.Topics {
		for _, p := range req.Topics[i].Partitions {
			key := partitionKey{name: req.Topics[i].Topic, partition: p.Partition}
			_, again := seen[key]
			seen[key] = again
		}
	}
	return seen
}

// start looks up one partition. If that may wait for the object store, out is complete only after l.lookups.Wait. The request has memory
// for one lookup. Concurrent ones share a limit of the node, and at that limit the request continues on its own goroutine.
func (l *offsetListing) start(topic string, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) {
	query, part, err := l.resolve(partitionKey{name: topic, partition: p.Partition}, p)
	if err != nil {
		*out = l.response(part, p, partition.ListResult{}, err)
		return
	}
	if !query.MayWaitForStore(part) {
		result, err := part.ListOffset(query)
		*out = l.response(part, p, result, err)
		return
	}
	if l.deadline.IsZero() {
		l.deadline = l.s.env.Clock.Now().Add(l.storeTimeout())
	}
	select {
	case l.s.memory.storeLookups <- struct{}{}:
	default:
		result, err := l.searchStore(part, query)
		*out = l.response(part, p, result, err)
		return
	}
	if l.lookups == nil {
		l.lookups = objstore.NewTransfers(context.Background(), 0) // never canceled: each lookup has a timeout, and must release its slot
	}
	var result partition.ListResult
	l.lookups.GoInOrder(0, func(context.Context) error {
		result, err = l.searchStore(part, query)
		<-l.s.memory.storeLookups
		return nil
	}, func() error {
		*out = l.response(part, p, result, err)
		return nil
	})
}

func (l *offsetListing) storeTimeout() time.Duration {
	timeout := l.s.config.Duration("remote.list.offsets.request.timeout.ms")
	if l.req.Version >= 10 && l.req.TimeoutMillis > 0 {
		return min(timeout, time.Duration(l.req.TimeoutMillis)*time.Millisecond)
	}
	return timeout
}

func (l *offsetListing) searchStore(part *partition.Partition, query partition.ListRequest) (partition.ListResult, error) {
	query.Deadline = l.deadline
	if !l.s.env.Clock.Now().Before(l.deadline) {
		return partition.ListResult{}, kafkaproto.ErrRequestTimedOut
	}
	return part.ListOffset(query)
}

func (l *offsetListing) response(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, result partition.ListResult, err error) kmsg.ListOffsetsResponseTopicPartition {
	out := kmsg.NewListOffsetsResponseTopicPartition()
	out.Partition, out.Offset, out.Timestamp, out.LeaderEpoch = p.Partition, -1, -1, -1
	out.OldStyleOffsets = []int64{}
	switch {
	case errors.Is(err, kafkaproto.ErrOffsetNotAvailable) && l.req.Version < 5:
		err = kafkaproto.ErrLeaderNotAvailable
		fallthrough
	case err != nil:
		out.ErrorCode = kafkaproto.Code(err)
	case l.req.Version == 0:
		out.OldStyleOffsets = oldStyleOffsets(part, p, result.Offset)
	default:
		out.Offset, out.Timestamp, out.LeaderEpoch = int64(result.Offset), int64(result.Timestamp), int32(result.LeaderEpoch)
		if p.UnknownTags.Len() > 0 && p.Timestamp == partition.LatestTimestamp {
			l.addUnread(part, p, &out)
			l.addWaiting(part, p, &out)
			l.addBackoffs(part, p, &out)
			l.addKeyQueues(part, p, &out)
			if kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagPackingSaving) {
				received, saved := part.TopicSaving()
				kafkaproto.PackingSaving{Broker: l.s.nodeID, ReceivedBytes: received, SavedBytes: saved}.SetIn(&out.UnknownTags)
			}
		}
	}
	return out
}

// addUnread serves kafkaproto.TagBacklog, or else kafkaproto.TagUnreadFrom alone.
func (l *offsetListing) addUnread(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) {
	var pairs, clients []int64
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		switch tag {
		case kafkaproto.TagUnreadFrom:
			pairs = kafkaproto.Int64s(value)
		case kafkaproto.TagBacklog:
			clients = kafkaproto.Int64s(value)
		}
	})
	if len(pairs) > 2*partition.MaxLookups {
		return
	}
	end := kafkaproto.Offset(out.Offset)
	offsets := make([]kafkaproto.Offset, len(pairs)/2)
	for i := range offsets {
		offsets[i] = kafkaproto.Offset(pairs[2*i])
	}
	if kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagBacklog) {
		if l.lookupDeadline.IsZero() {
			l.lookupDeadline = l.s.env.Clock.Now().Add(partition.LookupTimeout)
		}
		out.UnknownTags.Set(kafkaproto.TagBacklog, part.DescribeUnread(end, offsets, clients, l.lookupDeadline).Encode())
		return
	}
	var result []byte
	for i, from := range offsets {
		found := partition.Lookup{Records: -1, Since: kafkaproto.NoTimestamp}
		if pairs[2*i+1] != out.Offset {
			found = part.FindUnread(from, end)
		}
		result = kafkaproto.AppendInt64s(result, found.Records, int64(found.Since))
	}
	if result != nil {
		out.UnknownTags.Set(kafkaproto.TagUnread, result)
	}
}

// resolve validates the lookup of one partition.
func (l *offsetListing) resolve(key partitionKey, p *kmsg.ListOffsetsRequestTopicPartition) (r partition.ListRequest, part *partition.Partition, err error) {
	if err = l.r.authorize(describeTopic, key.name); err != nil {
		return r, nil, err
	}
	if p.UnknownTags.Len() > 0 && kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagBacklog) {
		if err = l.r.authorize(clusterAction, clusterResource); err != nil {
			return r, nil, err
		}
	}
	if l.duplicates[key] {
		return r, nil, kafkaproto.ErrInvalidRequest
	}
	if p.Timestamp < 0 && l.req.Version < sinceVersion(p.Timestamp) {
		return r, nil, kafkaproto.ErrUnsupportedVersion
	}
	if part, err = l.s.findPartition(l.image, key); err != nil {
		return r, nil, err
	}
	current := kafkaproto.LeaderEpoch(p.CurrentLeaderEpoch)
	if l.req.Version < 4 {
		current = kafkaproto.NoLeaderEpoch
	}
	return partition.ListRequest{
		Timestamp: p.Timestamp, ReadCommitted: l.req.IsolationLevel == 1 && l.req.Version >= 2, CurrentLeaderEpoch: current,
		Replica: l.req.ReplicaID >= 0, Undelayed: kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagUndelayed),
	}, part, nil
}

// sinceVersion returns the first request version that supports a negative timestamp. For an undefined timestamp, the
// result exceeds all versions.
func sinceVersion(timestamp int64) int16 {
	switch timestamp {
	case partition.LatestTimestamp, partition.EarliestTimestamp:
		return 0
	case partition.MaxTimestamp:
		return 7
	case partition.EarliestLocalTimestamp:
		return 8
	case partition.LatestTieredTimestamp:
		return 9
	case partition.EarliestPendingUploadTimestamp:
		return 11
	}
	return 1 << 14
}

// oldStyleOffsets builds the offset list of version 0, in which a timestamp selects the offsets before it. The list is
// empty if the log starts after the timestamp, and begins with the latest offset if all records are older.
func oldStyleOffsets(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, found kafkaproto.Offset) []int64 {
	status := part.Status()
	if found < 0 {
		waiting, _ := part.Gate.Waiting()
		found = status.HighWatermark - kafkaproto.Offset(waiting.Records)
	}
	list := []int64{}
	if p.Timestamp >= 0 && found <= status.Start {
		return list
	}
	if p.MaxNumOffsets > 0 {
		list = append(list, int64(found))
	}
	if p.MaxNumOffsets > 1 && found > status.Start {
		list = append(list, int64(status.Start))
	}
	return list
}
