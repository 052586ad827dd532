package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

func be64(v int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(v)) }

// appending is a partition whose records are being written to the log.
type appending struct {
	f       *following
	written chan error // receives the result of the write; has room for one
}

// truncating is a partition whose log must be truncated or replaced.
type truncating struct {
	f       *following
	action  replication.Action
	discard bool // replace the log by an empty one, instead of the action
}

// answered handles the answer to a request. When it returns, the records are written to the logs. The next request tells the leader
// the new ends.
func (r *round) answered(a fetchAnswer) {
	if a.Release != nil {
		defer a.Release() // by then all appends are written, so nothing refers to the answer's memory
	}
	if a.sessionCount != r.sessionCount {
		r.inFlightBefore--
		return
	}
	r.inFlight--
	r.awaitsSync = false
	if a.Err != nil {
		r.failed(a.Err)
		return
	}
	if a.Response.ErrorCode != 0 {
		r.failed(kafkaproto.ErrorForCode(a.Response.ErrorCode)) // the leader has ended the session, or has received two requests in the wrong order
		return
	}
	r.answeredAt.Store(int64(r.m.elapsed()))
	if !a.full || a.Response.SessionID == 0 {
		r.failures = 0 // only the second answer of a session counts as a success: a leader that has no room for sessions may end each one at once
	}
	if a.full {
		r.session, r.epoch, r.sessionless = a.Response.SessionID, 1, a.Response.SessionID == 0
		r.allFlushed = !r.sessionless && kafkaproto.HasTag(&a.Response.UnknownTags, kafkaproto.TagAllFlushed)
		r.pipelined = !r.sessionless && kafkaproto.HasTag(&a.Response.UnknownTags, kafkaproto.TagPipelined)
	}
	var appends []appending
	var cuts []truncating
	inline := withRecords(a.Response.Topics) == 1
	for i := range a.Response.Topics {
		t := &a.Response.Topics[i]
		for j := range t.Partitions {
			f := r.all[kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(t.Partitions[j].Partition)}]
			if f == nil {
				continue
			}
			if f.sentIn > a.request {
				continue // a later request has fetched from another offset, so these records could leave a gap
			}
			r.partition(f, &t.Partitions[j], inline, &appends, &cuts)
		}
	}
	r.finishAppends(appends)
	r.finishCuts(cuts)
}

// withRecords returns how many partitions of an answer have records.
func withRecords(topics []kmsg.FetchResponseTopic) (n int) {
	for i := range topics {
		for j := range topics[i].Partitions {
			if len(topics[i].Partitions[j].RecordBatches) > 0 {
				n++
			}
		}
	}
	return n
}

// partition handles the answer for one partition: it appends the records, or adds the partition to cuts if the log has to be truncated.
// inline is set if no other partition of the answer has records: they are then written on this goroutine.
func (r *round) partition(f *following, p *kmsg.FetchResponseTopicPartition, inline bool, appends *[]appending, cuts *[]truncating) {
	now := r.m.now()
	answer, records := f.answer(p)
	if p.UnknownTags.Len() > 0 {
		f.tieredTo(kafkaproto.TaggedOffset(&p.UnknownTags, kafkaproto.TagTieredEnd))
	}
	f.noteSyncRequired(&p.UnknownTags)
	if errors.Is(answer.Err, kafkaproto.ErrCorruptMessage) && p.ErrorCode == 0 {
		f.suspect = f.sent.Offset
	}
	if answer.Err == nil && answer.Diverging == nil {
		answer.Err = f.dropUnverified(answer.LogStart)
	}
	var do replication.Action
	failed := false
	f.update(func(rf *replication.Follower) {
		do = rf.Answered(now, f.sent, answer)
		failed = do.Do == replication.DoStop || rf.RetryAt().After(now)
	})
	switch do.Do {
	case replication.DoAppend:
		if f.missesTombstones(records, answer.HighWatermark, now) {
			f.report(errMissesTombstones)
			*cuts = append(*cuts, truncating{f: f, discard: true})
			return
		}
		if f.throttled() {
			r.m.throttles.incoming.took(len(records), now)
		}
		t := appending{f, make(chan error, 1)}
		held, err := f.append(records, inline, func(err error) { t.written <- err })
		if errors.Is(err, log.ErrFull) {
			err = errors.Join(err, f.advanceStart()) // the records that the leader has deleted may be what fills the disk
		}
		if err != nil {
			f.failed(now, err)
			r.delay(f, now)
			return
		}
		if held != nil {
			held.WriteInline(nil)
		}
		f.p.topic.Load().traffic.replicationBytesIn.Add(uint64(len(records)))
		*appends = append(*appends, t)
	case replication.DoTruncate, replication.DoReset, replication.DoAskOffsets, replication.DoAdopt:
		*cuts = append(*cuts, truncating{f: f, action: do})
	default:
		if failed {
			f.report(answer.Err)
			r.delay(f, now)
			return
		}
		if r.followStart(f, now) && !r.nothingToFetch(f) {
			r.includeInNext(f)
		}
	}
}

// followStart follows the leader's log start offset. If that fails, it schedules a retry and returns false: the leader sends nothing more
// for an idle partition.
func (r *round) followStart(f *following, now time.Time) bool {
	err := f.advanceStart()
	if err != nil {
		f.failed(now, err)
		r.delay(f, now)
	}
	return err == nil
}

// nothingToFetch returns whether the partition can't be fetched now, or would be fetched with the same values as last time. The next request
// then need not name it.
func (r *round) nothingToFetch(f *following) bool {
	next, report, ok := f.nextFetch(r.m.now())
	return !ok || next == f.sent && report == f.reported
}

// answer decodes a leader's answer for a partition.
func (f *following) answer(p *kmsg.FetchResponseTopicPartition) (replication.FetchAnswer, []byte) {
	a := replication.FetchAnswer{HighWatermark: kafkaproto.Offset(p.HighWatermark), LogStart: kafkaproto.Offset(p.LogStartOffset)}
	if p.ErrorCode != 0 {
		a.Err = kafkaproto.ErrorForCode(p.ErrorCode)
		return a, nil
	}
	if d := p.DivergingEpoch; d.Epoch >= 0 && d.EndOffset >= 0 {
		a.Diverging = &replication.EpochEnd{Epoch: kafkaproto.LeaderEpoch(d.Epoch), End: kafkaproto.Offset(d.EndOffset)}
		a.Mine.Epoch, a.Mine.End = f.p.log().EndOfEpoch(a.Diverging.Epoch)
		return a, nil
	}
	records, err := usable(p.RecordBatches, f.sent)
	a.Err, a.Records = err, len(records) > 0
	return a, records
}

// usable checks the batches of an answer, and returns those that can be appended. It leaves out batches below the fetched offset, a last
// batch that is incomplete, and batches of a leader epoch that this node does not know yet.
func usable(records []byte, asked replication.Fetch) ([]byte, error) {
	from, to := 0, 0
	for rest := records; len(rest) > 0; {
		if len(rest) < kafkaproto.PrefixLen {
			break
		}
		if size := 12 + int64(int32(binary.BigEndian.Uint32(rest[8:]))); size > int64(len(rest)) {
			break
		}
		b, tail, err := kafkaproto.NextBatch(rest)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			if to > from {
				break // the batches before it are good, and the next fetch begins with this one
			}
			return nil, kafkaproto.ErrCorruptMessage.With("%w", err)
		}
		if b.PartitionLeaderEpoch() > asked.CurrentEpoch {
			break
		}
		if rest = tail; b.LastOffset() < asked.Offset {
			from = len(records) - len(tail)
		}
		to = len(records) - len(tail)
	}
	return records[from:to], nil
}

// finishAppends waits until the records are written. Without pipelining it also waits until those of durable topics are flushed, so
// that the next fetch reports both ends.
func (r *round) finishAppends(appends []appending) {
	now := r.m.now()
	errs := make([]error, len(appends))
	if !planted.Is(planted.FollowerTellsEarly) {
		for i, t := range appends {
			errs[i] = <-t.written
		}
		if !r.pipelined {
			r.awaitFlushed(appends, errs)
		}
	}
	for i, t := range appends {
		if errs[i] != nil {
			t.f.failed(now, errs[i])
			r.delay(t.f, now)
			continue
		}
		local := t.f.p.localLog()
		r.awaitsSync = r.awaitsSync || r.pipelined && r.inFlight > 0 && t.f.p.topic.Load().rules.Durable
		t.f.update(func(rf *replication.Follower) { rf.Appended(local) })
		if r.followStart(t.f, now) {
			r.includeInNext(t.f)
		}
	}
}

// awaitFlushed waits until the appends to durable topics are flushed, or replica.fetch.wait.max.ms has passed.
func (r *round) awaitFlushed(appends []appending, errs []error) {
	var timer env.Timer
	for i, t := range appends {
		p := t.f.p
		if errs[i] != nil || !p.topic.Load().rules.Durable {
			continue
		}
		if timer == nil {
			timer = r.m.env.Clock.NewTimer(max(r.m.replica.wait, time.Millisecond))
			defer timer.Stop()
		}
		for to := p.log().Ends().Written; p.log().Ends().Flushed < to && t.f.current() && p.Dir().Failed() == nil; {
			select {
			case <-r.moved:
			case <-timer.C():
				return
			case <-r.ctx.Done():
				return
			}
		}
	}
}

// maxTruncations is how many logs are truncated at the same time. They share their syncs.
const maxTruncations = 16

// finishCuts truncates the logs, and returns when all are done.
func (r *round) finishCuts(cuts []truncating) {
	now := r.m.now()
	var group errgroup.Group
	group.SetLimit(maxTruncations)
	for _, c := range cuts {
		group.Go(func() error {
			r.cut(now, c)
			return nil
		})
	}
	_ = group.Wait() // each follower handles its own error
	for _, c := range cuts {
		if c.f.retryAt().After(now) {
			r.delay(c.f, now)
		} else {
			r.includeInNext(c.f)
		}
	}
}

func (r *round) cut(now time.Time, c truncating) {
	if c.discard {
		r.m.replaceLog(c.f, 0)
		return
	}
	do := c.action
	if do.Do == replication.DoAdopt {
		r.adopt(now, c.f)
		return
	}
	if do.Do == replication.DoAskOffsets {
		start, end, err := r.askOffsets(c.f)
		if err != nil {
			c.f.failed(now, err)
			return
		}
		c.f.update(func(rf *replication.Follower) { do = rf.LeaderOffsets(now, c.f.metadataLeader.epoch, start, end) })
		if do.Do == replication.DoNothing {
			c.f.report(kafkaproto.ErrOffsetOutOfRange.With("the leader has offsets %d to %d, but rejected a fetch at %d", start, end, c.f.sent.Offset))
			return
		}
	}
	c.f.cut(now, do)
}

// askOffsets asks the leader for its log's start and end.
func (r *round) askOffsets(f *following) (start, end kafkaproto.Offset, err error) {
	if start, err = r.askOffset(f, EarliestTimestamp); err == nil {
		end, err = r.askOffset(f, LatestTimestamp)
	}
	return start, end, err
}

func (r *round) askOffset(f *following, at int64) (kafkaproto.Offset, error) {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.Timestamp = int32(f.key().Partition), int32(f.metadataLeader.epoch), at
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic, t.Partitions = f.p.TopicName(), []kmsg.ListOffsetsRequestTopicPartition{p}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.Topics = r.m.nodeID, []kmsg.ListOffsetsRequestTopic{t}
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	resp, err := r.m.peers.Do(ctx, r.id.node, OffsetsLane, req)
	if err != nil {
		return 0, err
	}
	list, ok := resp.(*kmsg.ListOffsetsResponse)
	if !ok || len(list.Topics) != 1 || len(list.Topics[0].Partitions) != 1 {
		return 0, kafkaproto.ErrUnknownServerError.With("no response to ListOffsets")
	}
	row := &list.Topics[0].Partitions[0]
	if row.ErrorCode != 0 {
		return 0, kafkaproto.ErrorForCode(row.ErrorCode)
	}
	return kafkaproto.Offset(row.Offset), nil
}
