package partition

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition/replication"
)

func be64(v int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(v)) }

// followerAppend is a write of fetched records that is in progress.
type followerAppend struct {
	f       *followerState
	bytes   int
	written chan error    // receives the result of the write; has capacity 1
	delay   time.Duration // of the next fetch, because the disk is nearly full
}

// followerTruncation is a partition whose log must be truncated or replaced.
type followerTruncation struct {
	f       *followerState
	action  replication.Action
	discard bool // replace the log with an empty one, and ignore action
}

// handleResponse handles the result of a fetch request. When it returns, the logs have queued the records and all
// truncations are complete. The next request reports the new positions to the leader.
func (fc *fetchCycle) handleResponse(result fetchResult) {
	if result.Release != nil {
		defer result.Release() // all appends are written by then, so nothing references the response buffer
	}
	if result.sessionGeneration != fc.sessionGeneration {
		fc.staleInFlight--
		return
	}
	fc.inFlight--
	fc.awaitsSync = false
	if result.Err != nil {
		fc.backOff(result.Err)
		return
	}
	if result.Response.ErrorCode != 0 {
		fc.backOff(kafkaproto.ErrorForCode(result.Response.ErrorCode)) // the leader has closed the session, or received two requests out of order
		return
	}
	fc.lastResponseAt.Store(int64(fc.m.elapsed()))
	if !result.full || result.Response.SessionID == 0 {
		// Only the second response of a session counts as a success, because a leader with a full session cache may
		// evict each new session immediately.
		fc.failures = 0
	}
	if result.full {
		fc.session, fc.sessionEpoch, fc.sessionless = result.Response.SessionID, 1, result.Response.SessionID == 0
		fc.allFlushed = !fc.sessionless && kafkaproto.HasTag(&result.Response.UnknownTags, kafkaproto.TagAllFlushed)
		fc.pipelined = !fc.sessionless && kafkaproto.HasTag(&result.Response.UnknownTags, kafkaproto.TagPipelined)
	}
	var appends []followerAppend
	var truncations []followerTruncation
	inline := countWithRecords(result.Response.Topics) == 1
	for i := range result.Response.Topics {
		t := &result.Response.Topics[i]
		for j := range t.Partitions {
			f := fc.partitions[kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(t.Partitions[j].Partition)}]
			if f == nil {
				continue
			}
			if f.sentInRequest > result.request {
				continue // a later request has a different fetch offset, so these records could leave a gap
			}
			fc.handlePartition(f, &t.Partitions[j], inline, &appends, &truncations)
		}
	}
	if len(appends) > 0 {
		fc.deferral.observe(result.early)
		fc.finishAppends(appends)
	}
	if len(truncations) > 0 {
		fc.runTruncations(truncations)
	}
}

// countWithRecords returns how many partitions of a response have records.
func countWithRecords(topics []kmsg.FetchResponseTopic) (n int) {
	for i := range topics {
		for j := range topics[i].Partitions {
			if len(topics[i].Partitions[j].RecordBatches) > 0 {
				n++
			}
		}
	}
	return n
}

// handlePartition handles the response for one partition, like Kafka's ReplicaFetcherThread.processPartitionData. It
// starts to append the records and adds the partition to appends, or adds it to truncations if the log must be
// truncated. inline is set if no other partition of the response has records, in which case this goroutine writes them.
func (fc *fetchCycle) handlePartition(f *followerState, p *kmsg.FetchResponseTopicPartition, inline bool, appends *[]followerAppend, truncations *[]followerTruncation) {
	now := fc.m.now()
	resp, records := f.decodeResponse(p)
	if p.UnknownTags.Len() > 0 {
		f.noteTieredEnd(kafkaproto.TaggedOffset(&p.UnknownTags, kafkaproto.TagTieredEnd))
	}
	f.noteSyncRequired(&p.UnknownTags)
	if errors.Is(resp.Err, kafkaproto.ErrCorruptMessage) && p.ErrorCode == 0 {
		f.corruptAt = f.sent.Offset
	}
	if resp.Err == nil && resp.Diverging == nil {
		f.verifyClaim(resp.LogStart)
		resp.Err = f.dropUnverifiableLog(resp.LogStart)
	}
	var action replication.Action
	failed := false
	f.update(func(rf *replication.Follower) {
		action = rf.HandleResponse(now, f.sent, resp)
		failed = action.Do == replication.DoStop || rf.RetryAt().After(now)
	})
	switch action.Do {
	case replication.DoAppend:
		if f.missesTombstones(records, resp.HighWatermark, now) {
			f.reportError(errMissesTombstones)
			*truncations = append(*truncations, followerTruncation{f: f, discard: true})
			return
		}
		if f.throttled() {
			fc.m.throttles.incoming.record(len(records), now)
		}
		written := make(chan error, 1)
		inlineLog, delay, err := f.append(records, inline, func(err error) { written <- err })
		if errors.Is(err, log.ErrThrottled) {
			fc.appended(f, now, delay) // the log is unchanged, so the records are fetched again
			return
		}
		if errors.Is(err, log.ErrFull) {
			err = errors.Join(err, f.advanceLogStart()) // records that the leader has already deleted may be filling the disk
		}
		if err != nil {
			f.backOff(now, err)
			fc.delay(f, now)
			return
		}
		if inlineLog != nil {
			inlineLog.WriteInline(nil)
		}
		f.p.topic.Load().traffic.replicationBytesIn.Add(uint64(len(records)))
		*appends = append(*appends, followerAppend{f, len(records), written, delay})
	case replication.DoTruncate, replication.DoReset, replication.DoListOffsets, replication.DoAdopt:
		*truncations = append(*truncations, followerTruncation{f: f, action: action})
	default:
		if failed {
			f.reportError(resp.Err)
			fc.delay(f, now)
			return
		}
		if fc.followLogStart(f, now) && !fc.nothingToFetch(f) {
			fc.includeInNext(f)
		}
	}
}

// followLogStart advances the log start offset to the leader's. If that fails, it schedules a retry and returns false. The
// retry is needed because the leader sends nothing more for an idle partition.
func (fc *fetchCycle) followLogStart(f *followerState, now time.Time) bool {
	err := f.advanceLogStart()
	if err != nil {
		f.backOff(now, err)
		fc.delay(f, now)
	}
	return err == nil
}

// nothingToFetch reports whether the partition cannot be fetched now, or would be fetched with the same values as last
// time. The next incremental request can then omit it.
func (fc *fetchCycle) nothingToFetch(f *followerState) bool {
	next, report, ok := f.nextFetch(fc.m.now())
	return !ok || next == f.sent && report == f.reported
}

// decodeResponse decodes the leader's response for the partition, and returns the records that can be appended.
func (f *followerState) decodeResponse(p *kmsg.FetchResponseTopicPartition) (replication.FetchResponse, []byte) {
	resp := replication.FetchResponse{HighWatermark: kafkaproto.Offset(p.HighWatermark), LogStart: kafkaproto.Offset(p.LogStartOffset)}
	if p.ErrorCode != 0 {
		resp.Err = kafkaproto.ErrorForCode(p.ErrorCode)
		return resp, nil
	}
	if d := p.DivergingEpoch; d.Epoch >= 0 && d.EndOffset >= 0 {
		resp.Diverging = &replication.EpochEnd{Epoch: kafkaproto.LeaderEpoch(d.Epoch), End: kafkaproto.Offset(d.EndOffset)}
		resp.Mine.Epoch, resp.Mine.End = f.p.log().EndOfEpoch(resp.Diverging.Epoch)
		return resp, nil
	}
	records, err := appendableBatches(p.RecordBatches, f.sent)
	if !f.p.topic.Load().acceptsReferences() && diskless.HasReference(records) { // this replica would send them to consumers
		records, err = nil, kafkaproto.ErrUnknownLeaderEpoch.With("the leader has diskless records, but this node's metadata has an ordinary topic")
	}
	resp.Err, resp.Records = err, len(records) > 0
	return resp, records
}

// appendableBatches verifies the batches of a fetch response, and returns those that can be appended. It omits leading batches
// below the fetch offset, an incomplete last batch, and batches of a leader epoch that this node does not know yet.
//
// No CRC covers base offsets, and a gap may come from compaction. So a base offset that is too high shows only when the next one descends,
// and then no batch of the response can be trusted.
func appendableBatches(records []byte, req replication.Fetch) ([]byte, error) {
	from, to := 0, 0
	next := kafkaproto.Offset(0)
	for remaining := records; len(remaining) > 0; {
		if len(remaining) < kafkaproto.PrefixLen {
			break
		}
		// A batch starts with its base offset (8 bytes) and the length of the remainder (4 bytes).
		if size := 12 + int64(int32(binary.BigEndian.Uint32(remaining[8:]))); size > int64(len(remaining)) {
			break
		}
		b, tail, err := kafkaproto.NextBatch(remaining)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			if to > from {
				break // the preceding batches are valid, and the next fetch starts with this one
			}
			return nil, kafkaproto.ErrCorruptMessage.With("%w", err)
		}
		if b.BaseOffset() < next || b.NextOffset() <= b.BaseOffset() {
			return nil, kafkaproto.ErrCorruptMessage.With("offsets descend: the batch %d-%d follows offset %d", b.BaseOffset(), b.LastOffset(), next-1)
		}
		if b.PartitionLeaderEpoch() > req.CurrentEpoch {
			break
		}
		next = b.NextOffset()
		if remaining = tail; b.LastOffset() < req.Offset {
			from = len(records) - len(tail)
		}
		to = len(records) - len(tail)
	}
	return records[from:to], nil
}

// finishAppends waits until the logs have queued the records. Without pipelining, it also waits until the records of
// durable topics are synced, so that the next fetch reports both positions.
func (fc *fetchCycle) finishAppends(appends []followerAppend) {
	now := fc.m.now()
	errs := make([]error, len(appends))
	if !planted.Is(planted.FollowerReportsEarly) {
		for i, t := range appends {
			errs[i] = <-t.written
		}
		if !fc.pipelined {
			fc.awaitFlushed(appends, errs)
		}
	}
	bytes, durable := 0, false
	for i, t := range appends {
		if errs[i] != nil {
			t.f.backOff(now, errs[i])
			fc.delay(t.f, now)
			continue
		}
		bytes += t.bytes
		durable = durable || t.f.syncsAtOnce()
		fc.appended(t.f, now, t.delay)
	}
	fc.awaitsSync = fc.pipelined && durable && (fc.inFlight > 0 || fc.deferFetch(bytes))
}

// appended completes a partition's append, and schedules its next fetch.
func (fc *fetchCycle) appended(f *followerState, now time.Time, delay time.Duration) {
	local := f.p.localLog()
	f.update(func(rf *replication.Follower) {
		rf.Appended(local)
		if delay > 0 {
			rf.Postpone(now.Add(delay))
		}
	})
	switch {
	case !fc.followLogStart(f, now):
	case delay > 0:
		fc.delay(f, now)
	default:
		fc.includeInNext(f)
	}
}

// awaitFlushed waits until the appends to durable topics are synced, for at most replica.fetch.wait.max.ms.
func (fc *fetchCycle) awaitFlushed(appends []followerAppend, errs []error) {
	var timer env.Timer
	for i, t := range appends {
		p := t.f.p
		if errs[i] != nil || !p.topic.Load().rules.Durable {
			continue
		}
		if t.f.relies.Load() {
			p.log().RequestSync() // without pipelining, a deferred sync could not be reported in time
		}
		if timer == nil {
			timer = fc.m.env.Clock.NewTimer(max(fc.m.replica.wait, time.Millisecond))
			defer timer.Stop()
		}
		for to := p.log().Ends().Written; p.log().Ends().Flushed < to && t.f.isCurrent() && p.Dir().Failed() == nil; {
			select {
			case <-fc.logUpdated:
			case <-timer.C():
				return
			case <-fc.ctx.Done():
				return
			}
		}
	}
}

// maxTruncations is how many logs a fetcher truncates concurrently. They share their syncs.
const maxTruncations = 16

// runTruncations truncates the logs, and returns when all are done.
func (fc *fetchCycle) runTruncations(truncations []followerTruncation) {
	now := fc.m.now()
	var group errgroup.Group
	group.SetLimit(maxTruncations)
	for _, c := range truncations {
		group.Go(func() error {
			fc.runTruncation(now, c)
			return nil
		})
	}
	_ = group.Wait() // each follower handles its own error
	for _, c := range truncations {
		if c.action.Do == replication.DoAdopt {
			fc.removeFromSession(c.f) // during a download, the leader would repeat its error at once
		}
		if c.f.retryAt().After(now) {
			fc.delay(c.f, now)
		} else {
			fc.includeInNext(c.f)
		}
	}
}

// runTruncation executes one truncation. If the action requires it, it first requests the leader's offsets.
func (fc *fetchCycle) runTruncation(now time.Time, c followerTruncation) {
	if c.discard {
		fc.m.replaceLog(c.f, 0)
		return
	}
	action := c.action
	if action.Do == replication.DoAdopt {
		fc.adoptTieredState(now, c.f)
		return
	}
	if action.Do == replication.DoListOffsets {
		start, end, err := fc.listOffsetRange(c.f)
		if err != nil {
			c.f.backOff(now, err)
			return
		}
		c.f.update(func(rf *replication.Follower) { action = rf.LeaderOffsets(now, c.f.metadataLeader.epoch, start, end) })
		if action.Do == replication.DoNothing {
			c.f.reportError(kafkaproto.ErrOffsetOutOfRange.With("the leader has offsets %d to %d, but rejected a fetch at %d", start, end, c.f.sent.Offset))
			return
		}
	}
	c.f.applyTruncation(now, action)
}

// listOffsetRange requests the leader's log start offset and log end offset.
func (fc *fetchCycle) listOffsetRange(f *followerState) (start, end kafkaproto.Offset, err error) {
	if start, err = fc.listOffset(f, EarliestTimestamp); err == nil {
		end, err = fc.listOffset(f, LatestTimestamp)
	}
	return start, end, err
}

func (fc *fetchCycle) listOffset(f *followerState, at int64) (kafkaproto.Offset, error) {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.Timestamp = int32(f.key().Partition), int32(f.metadataLeader.epoch), at
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic, t.Partitions = f.p.TopicName(), []kmsg.ListOffsetsRequestTopicPartition{p}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.Topics = fc.m.nodeID, []kmsg.ListOffsetsRequestTopic{t}
	ctx, cancel := context.WithCancel(fc.ctx)
	defer cancel()
	resp, err := fc.m.peers.Do(ctx, fc.id.node, OffsetsLane, req)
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
