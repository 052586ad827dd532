package link

import (
	"context"
	"fmt"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/partition"
)

// applyResponse applies the fetch response for one mirror. Records are appended only if the source reports no diverging
// epoch, the overlap has matched, and any compaction gap is safe to cross. After an error the caller releases the
// mirror.
func (f *fetcher) applyResponse(ctx context.Context, resp *partitionResponse, sentAt time.Time) error {
	m := resp.m
	source := remote{f.copier, m, f.broker}
	switch {
	case resp.ErrorCode == kafkaproto.ErrOffsetOutOfRange.Num:
		return f.outOfRange(ctx, m)
	case resp.ErrorCode != 0:
		return f.sourceError(resp.ErrorCode, "Read", "--topic "+f.sourceName(m.Topic))
	case diverges(resp.FetchResponseTopicPartition):
		return source.rollBack(ctx, resp.FetchResponseTopicPartition)
	case len(resp.RecordBatches) >= kafkaproto.PrefixLen && kafkaproto.Batch(resp.RecordBatches).Magic() < 2:
		return copying.Stopped(fmt.Errorf("offset %d uses a message format older than Kafka 0.11, which links do not support", m.from))
	}
	if m.sourceEnd == kafkaproto.NoOffset { // only the owner changes it
		m.inheritedEnd = kafkaproto.Offset(resp.HighWatermark)
	}
	if m.overlap.pending {
		if err := m.compareOverlap(resp.FetchResponseTopicPartition); err != nil || m.overlap.pending {
			f.mu.Lock()
			defer f.mu.Unlock()
			m.setSourceEnd(resp.HighWatermark, f.now())
			return err
		}
	}
	if err := source.compareStarts(ctx, kafkaproto.Offset(resp.LogStartOffset)); err != nil {
		return err
	}
	if err := f.admitGaps(m, resp.RecordBatches, sentAt); err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		m.setSourceEnd(resp.HighWatermark, f.now())
		return err
	}
	if f.Forwarding {
		f.upstream.noteCopied(m, resp.RecordBatches, f.staysAtSource)
	}
	last, err := m.Append(resp.RecordBatches, m.from)
	if err == nil && last != nil {
		err = m.resetToLogEnd()
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	m.completeAt = m.completeTime()
	m.err, m.failures = nil, 0
	f.offsets.Add(max(int64(m.from-m.copiedEnd), 0))
	m.copiedEnd = m.from
	m.setSourceEnd(resp.HighWatermark, f.now())
	if m.caughtUp = m.from >= m.sourceEnd; m.caughtUp {
		m.completeAt = sentAt
	} else if last != nil {
		written := monotime.Past(sentAt, time.UnixMilli(int64(last.MaxTimestamp())))
		if last.MaxTimestamp() > 0 && written.After(m.completeAt) && written.Before(sentAt) {
			m.completeAt = written
		}
	}
	return nil
}

// followStarts advances log start offsets to the source's, but not above the local high watermark.
func (f *fetcher) followStarts() {
	type move struct {
		m   *mirror
		to  kafkaproto.Offset
		err error
	}
	var moves []*move
	for key, m := range f.startTrailing {
		ends, err := m.Ends()
		to := min(m.sourceStart, ends.High)
		// The source has no records either. Reading caughtUp needs no lock, because only this fetcher changes it now.
		if ends.Start == ends.Next && m.caughtUp {
			to = m.sourceStart
		}
		if err != nil || m.sourceStart <= ends.Start {
			delete(f.startTrailing, key)
		} else if to > ends.Start {
			moves = append(moves, &move{m: m, to: to})
		}
	}
	inParallel(moves, maxConcurrentPartitions, func(v *move) { v.err = v.m.AdvanceStart(v.to) })
	for _, v := range moves {
		if v.err != nil {
			f.releaseMirror(v.m, v.err)
		}
	}
}

// outOfRange handles OFFSET_OUT_OF_RANGE, by comparing the fetch offset with the source's log start offset:
//
//   - If the source has deleted the start of the overlap, the comparison continues with the remainder.
//   - If the source still has lower offsets, the mirror is beyond the source's end. It stops, because it may have the
//     only copy of its last records.
//   - Otherwise the source has deleted records before they were copied, and the mirror continues at the source's log
//     start offset. It first discards its own records, as the source did, so that it keeps no transaction open whose
//     marker was in the gap.
func (f *fetcher) outOfRange(ctx context.Context, m *mirror) error {
	start, err := remote{f.copier, m, f.broker}.listOffset(ctx, partition.EarliestTimestamp)
	if err != nil {
		return err
	}
	ends, err := m.Ends()
	switch {
	case err != nil:
		return err
	case m.overlap.pending && start > m.overlap.from:
		m.overlap = overlap{pending: start < m.from, from: start}
		return nil
	case start <= m.from:
		return copying.Stopped(fmt.Errorf("the source's log does not reach offset %d of leader epoch %d, so this mirror may have the only copy of its last records: "+
			"save them, then %s", m.from, m.lastEpoch, copyAgain(m.Topic)))

	case ends.Local < ends.Next:
		if err := m.Cut(ends.Local); err != nil {
			return err
		}
		f.recordTruncation(m, fmt.Sprintf("the source has deleted offsets %d to %d before they were copied; the mirror continues at the source's log start offset %d", ends.Next, start-1, start))
		return errTruncated
	}
	m.from, m.lastEpoch = start, kafkaproto.NoLeaderEpoch
	return m.AdvanceStart(ends.Next) // also drops any tiered records
}
