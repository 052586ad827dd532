package link

import (
	"context"
	"fmt"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// take applies the response for one mirror.
func (l *fetcher) take(ctx context.Context, f *fetched, sentAt time.Time) error {
	m := f.m
	source := remote{l.copier, m, l.broker}
	switch {
	case f.ErrorCode == kafkaproto.ErrOffsetOutOfRange.Num:
		return l.outOfRange(ctx, m)
	case f.ErrorCode != 0:
		return l.sourceError(f.ErrorCode, "Read", "--topic "+l.sourceName(m.Topic))
	case diverges(f.FetchResponseTopicPartition):
		return source.rollBack(ctx, f.FetchResponseTopicPartition)
	case len(f.RecordBatches) >= kafkaproto.PrefixLen && kafkaproto.Batch(f.RecordBatches).Magic() < 2:
		return stopped{fmt.Errorf("offset %d uses a message format older than Kafka 0.11, which links do not support", m.from)}
	}
	if m.overlap.pending {
		if err := m.compareOverlap(f.FetchResponseTopicPartition); err != nil || m.overlap.pending {
			l.mu.Lock()
			defer l.mu.Unlock()
			m.sourceEnd = kafkaproto.Offset(f.HighWatermark)
			return err
		}
	}
	if err := source.compareStarts(ctx, kafkaproto.Offset(f.LogStartOffset)); err != nil {
		return err
	}
	if err := l.admitGaps(m, f.RecordBatches, sentAt); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		m.sourceEnd = kafkaproto.Offset(f.HighWatermark)
		return err
	}
	last, err := m.Append(f.RecordBatches, m.from)
	if err == nil && last != nil {
		err = m.fromEnd()
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m.completeAt = m.complete()
	m.err, m.failures, m.sourceEnd = nil, 0, kafkaproto.Offset(f.HighWatermark)
	if m.caughtUp = m.from >= m.sourceEnd; m.caughtUp {
		m.completeAt = sentAt
	} else if last != nil {
		if written := time.UnixMilli(int64(last.MaxTimestamp())); last.MaxTimestamp() > 0 && written.After(m.completeAt) && written.Before(sentAt) {
			m.completeAt = written
		}
	}
	return nil
}

// followStarts moves log start offsets to the source's, but not above what is committed here.
func (l *fetcher) followStarts() {
	type move struct {
		m   *mirror
		to  kafkaproto.Offset
		err error
	}
	var moves []*move
	for key, m := range l.starting {
		ends, err := m.Ends()
		to := min(m.sourceStart, ends.High)
		if ends.Start == ends.Next && m.caughtUp { // the source has no records either; only this fetcher changes caughtUp now
			to = m.sourceStart
		}
		if err != nil || m.sourceStart <= ends.Start {
			delete(l.starting, key)
		} else if to > ends.Start {
			moves = append(moves, &move{m: m, to: to})
		}
	}
	inParallel(moves, partitionsAtOnce, func(v *move) { v.err = v.m.AdvanceStart(v.to) })
	for _, v := range moves {
		if v.err != nil {
			l.releaseMirror(v.m, v.err)
		}
	}
}

// outOfRange continues at the source's log start offset, if that is the reason. The mirror first drops what it has, as the source did: it must not
// keep a transaction open whose marker lies in the gap.
func (l *fetcher) outOfRange(ctx context.Context, m *mirror) error {
	start, err := remote{l.copier, m, l.broker}.listOffset(ctx, partition.EarliestTimestamp)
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
		return stopped{fmt.Errorf("the source's log does not reach offset %d of leader epoch %d, so this mirror may have the only copy of its last records: "+
			"save them, then %s", m.from, m.lastEpoch, copyAgain(m.Topic))}
	case ends.Local < ends.Next:
		if err := m.Cut(ends.Local); err != nil {
			return err
		}
		l.note(m, fmt.Sprintf("the source has deleted offsets %d to %d before they were copied; the mirror continues at the source's log start offset %d", ends.Next, start-1, start))
		return errTruncated
	}
	m.from, m.lastEpoch = start, kafkaproto.NoLeaderEpoch
	return m.AdvanceStart(ends.Next) // an object store may have more
}
