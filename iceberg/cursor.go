package iceberg

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

const (
	readBytes = 1 << 20
	// unparsableBatch is part of the reason of a dead letter that is not a record. Tables store it, so it must not change.
	unparsableBatch = "cannot be parsed, so the value is their whole record batch"
)

// sink is a translate.Translator. After an error it has not taken the record.
type sink interface {
	Add(partition int32, r *kafkaproto.Record) error
	Reject(partition int32, r *kafkaproto.Record, reason string) error
}

// cursor reads a partition as a read_committed consumer does. Its position moves past a record exactly when the sink has taken it.
type cursor struct {
	*partitionResult
	clock       env.Clock
	p           *partition.Partition
	leaderEpoch kafkaproto.LeaderEpoch
	tableStart  kafkaproto.Offset // where a new table begins; 0: at the log start offset
	// firstOwnEpoch is 0 unless the topic is a former mirror.
	firstOwnEpoch kafkaproto.LeaderEpoch
	// turnOver is checked after each record. One read can outlast the task, for example if each record needs a registry request.
	turnOver atomic.Bool
}

var errTurnOver = errors.New("the partition's turn is over")

// readBuffers are shared by the cursors of a task.
type readBuffers struct {
	batches []byte
	records recordBuffer
}

// open finds the end of the partition, and moves the position into the log if the log has lost it.
func (c *cursor) open(p *partition.Partition) (err error) {
	c.p = p
	if c.leaderEpoch, err = p.Epoch(); err != nil {
		return err
	}
	latest, err := p.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, ReadCommitted: true, CurrentLeaderEpoch: c.leaderEpoch})
	if err != nil {
		return err
	}
	ends, err := p.LogEnds(c.leaderEpoch)
	if err != nil {
		return err
	}
	start, err := p.ListOffset(partition.ListRequest{Timestamp: partition.EarliestTimestamp, CurrentLeaderEpoch: c.leaderEpoch})
	if err != nil {
		return err
	}
	c.End = latest.Offset
	if !c.Position.started() {
		c.Position.seek(min(p.Holds.Table.Begin(start.Offset), start.Offset), start.LeaderEpoch)
		if from := min(c.tableStart, ends.Written); from > start.Offset {
			c.Position.seek(from, p.EpochBelow(from))
		} else if from > 0 {
			c.Position.seek(from, start.LeaderEpoch)
		}
		c.Position.InitialEnd = ends.Written
	}
	// A later epoch has reused lost offsets, and their deletion has removed the start of that epoch from the log.
	if at := &c.Position; at.Lost > 0 && at.Offset-at.Lost < start.Offset && start.LeaderEpoch > at.epoch() {
		c.addGap(icebergstatus.Truncated, at.Offset-at.Lost, at.Offset)
		at.Offset -= at.Lost
	}
	if c.Position.Offset >= start.Offset {
		endOf := func(epoch kafkaproto.LeaderEpoch) (replication.EpochEnd, error) {
			return p.EpochEnd(c.leaderEpoch, epoch)
		}
		translated := c.Position.Offset
		if err := c.followTruncation(endOf); err != nil {
			return err
		}
		// The log has no epochs below its start, so a truncation that reaches the start may have gone further.
		if at := c.Position.Offset; at < translated && at == start.Offset && at > 0 {
			c.addGap(icebergstatus.Unverified, 0, at)
		}
	}
	if c.Position.Offset < start.Offset {
		c.addGap(icebergstatus.Deleted, c.Position.Offset, start.Offset)
		c.Position.seek(start.Offset, start.LeaderEpoch)
	}
	return nil
}

// followTruncation moves the position back to where the log diverges from the table (KIP-320).
func (c *cursor) followTruncation(endOf func(kafkaproto.LeaderEpoch) (replication.EpochEnd, error)) error {
	shared, err := c.Position.sharedWith(endOf)
	if err != nil {
		return err
	}
	// Until the log has other records there, the same ones may still return from tiered storage or from the source of a mirror.
	if c.End <= shared.Offset && !c.Position.Restored {
		c.Position.Lost = c.Position.Offset - shared.Offset
		return nil
	}
	if shared.Offset < c.Position.Offset {
		c.addGap(icebergstatus.Truncated, shared.Offset, c.Position.Offset)
	}
	c.Position = shared
	c.Position.Lost = 0
	c.Position.Restored = false
	return nil
}

func (c *cursor) addGap(kind icebergstatus.GapKind, from, to kafkaproto.Offset) {
	if last := len(c.Gaps) - 1; last >= 0 && c.Gaps[last].Kind == kind {
		c.Gaps[last].To = int64(to)
		return
	}
	c.Gaps = append(c.Gaps, icebergstatus.Gap{Kind: kind, Partition: c.Partition, From: int64(from), To: int64(to), At: c.clock.Now().UTC()})
}

// advance moves the position to next. The offsets from the position up to first had no records.
func (c *cursor) advance(epoch kafkaproto.LeaderEpoch, first, next kafkaproto.Offset) {
	at := &c.Position
	if next <= at.Offset {
		return
	}
	if from := max(at.Offset, at.InitialEnd); from < first {
		c.addGap(icebergstatus.Compacted, from, first)
	}
	at.advance(epoch, next)
	at.Own = at.firstEpochFrom(c.firstOwnEpoch)
}

// fork returns a cursor that reads ahead without moving c.
func (c *cursor) fork() *cursor {
	result := &partitionResult{partitionPosition: c.partitionPosition, End: c.End}
	return &cursor{partitionResult: result, clock: c.clock, p: c.p, leaderEpoch: c.leaderEpoch}
}

// copyTo passes records to the sink until the position has reached c.End, or its turn is over.
func (c *cursor) copyTo(ctx context.Context, out sink, buffers *readBuffers, turn time.Duration) error {
	if c.Position.Offset >= c.End {
		return ctx.Err()
	}
	woken := make(chan struct{}, 1)
	wake := func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	}
	waiter := partition.NewWaiter(wake)
	c.p.Wait(waiter)
	defer c.p.Unwait(waiter)
	timer := c.clock.AfterFunc(turn, func() {
		c.turnOver.Store(true)
		wake()
	})
	defer timer.Stop()
	for c.Position.Offset < c.End && ctx.Err() == nil && !c.turnOver.Load() {
		waiter.Arm()
		from := c.Position.Offset
		res := c.p.Read(partition.ReadRequest{
			Offset: from, MaxBytes: readBytes, MinOneBatch: true, ReadCommitted: true, ReplicaID: -1,
			CurrentLeaderEpoch: c.leaderEpoch, LastFetchedEpoch: c.Position.epoch(),
		})
		if res.Read == nil { // the next round follows a truncation
			return res.Err
		}
		next := res.Read.Next
		res.Read.Background()
		batches, err := res.Read.Append(buffers.batches[:0])
		res.Read.Release() // the sink may block for long, and the read pins memory that appends need
		if err != nil {
			return err
		}
		buffers.batches = batches
		if err := c.copyBatches(batches, res.Aborted, out, &buffers.records); errors.Is(err, errTurnOver) {
			break
		} else if err != nil {
			return err
		}
		if next > c.Position.Offset { // compaction has removed the last batches
			c.advance(c.p.EpochBelow(next), next, next)
		}
		if res.AtEnd { // the delivery delay was raised
			c.End = c.Position.Offset
		} else if c.Position.Offset == from { // the records are being downloaded
			select {
			case <-woken:
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err()
}

func (c *cursor) copyBatches(batches []byte, aborted []log.AbortedTxn, out sink, records *recordBuffer) error {
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil {
			return err
		}
		batches = rest
		if log.IsAborted(b, aborted) || b.IsControl() {
			c.advance(b.PartitionLeaderEpoch(), b.BaseOffset(), b.LastOffset()+1)
		} else if err := c.copyBatch(b, out, records); err != nil {
			return err
		}
	}
	return nil
}

func (c *cursor) copyBatch(b kafkaproto.Batch, out sink, records *recordBuffer) error {
	epoch := b.PartitionLeaderEpoch()
	next := b.LastOffset() + 1
	var sinkErr error
	err := records.each(b, c.Position.Offset, func(r *kafkaproto.Record) error {
		if r.Offset < c.Position.Offset || r.Offset >= next {
			return errors.New("record offsets are out of order")
		}
		if sinkErr = out.Add(c.Partition, r); sinkErr != nil {
			return sinkErr
		}
		c.advance(epoch, r.Offset, r.Offset+1)
		if c.turnOver.Load() {
			sinkErr = errTurnOver
		}
		return sinkErr
	})
	if sinkErr != nil {
		return sinkErr
	}
	first := max(c.Position.Offset, b.BaseOffset())
	if err == nil || first >= next {
		c.advance(epoch, next, next)
		return nil
	}
	// The checksum is valid, so no retry and no other replica would do better.
	reason := fmt.Sprintf("offsets %d to %d %s: %v", first, next-1, unparsableBatch, err)
	if err := out.Reject(c.Partition, &kafkaproto.Record{Offset: first, Timestamp: b.MaxTimestamp(), Value: b}, reason); err != nil {
		return err
	}
	c.advance(epoch, first, next)
	return nil
}
