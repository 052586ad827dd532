package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

const (
	readBytes = 1 << 20
	// turnTime is how long a broker that has died, or decides slowly, delays the writes of others.
	turnTime = time.Second
)

// position identifies a prefix of the log. Equal positions have equal records, even after an unclean election or a link's truncation.
type position struct {
	Topic  kafkaproto.TopicID
	Offset kafkaproto.Offset      // of the next record
	Epoch  kafkaproto.LeaderEpoch // of the record before it
}

type operation uint8

const (
	opRead     operation = iota // read committed batches from At
	opTakeTurn                  // wait for the turn to write
	opAppend                    // commit Records, if any, at At; then end the turn
)

type request struct {
	Op      operation
	Node    int32
	At      position
	Since   kafkaproto.Timestamp // when At was the last stable offset; 0 in the middle of a catch-up
	Records []state.Record
}

type response struct {
	Err      string
	Appended bool // despite Err, the records may be committed later
	Reset    bool // At is not part of this log: read from Next into an empty image
	Batches  []byte
	Next     position
	Start    kafkaproto.Offset
	High     kafkaproto.Offset // the last stable offset
	OpenTxn  bool              // a transaction keeps High below the high watermark
	Time     kafkaproto.Timestamp
}

// Leader gives all brokers access to _schemas while this one leads it. It has no image, so it also works on a broker without the listener.
type Leader struct {
	partitions *partition.Manager
	clock      env.Clock
	lease      func() time.Time

	// The turn queues writers, so that the nearest broker can't starve the others. Safety does not depend on it.
	turn    fifolock.Mutex
	mu      sync.Mutex
	holder  int32
	release func() // ends the holder's turn; idempotent
}

// NewLeader returns an idle Leader. lease returns until when no other broker can have taken over this one's partitions.
func NewLeader(partitions *partition.Manager, clock env.Clock, lease func() time.Time) *Leader {
	return &Leader{partitions: partitions, clock: clock, lease: lease, release: func() {}}
}

func (l *Leader) handle(ctx context.Context, req *request) *response {
	l.partitions.AwaitResumed(ctx)
	resp := &response{}
	p, err := l.partitions.Partition(kafkaproto.TopicPartition{Topic: req.At.Topic})
	switch {
	case err != nil:
	case req.Op == opRead:
		err = l.read(p, req, resp)
	case req.Op == opTakeTurn:
		err = l.takeTurn(ctx, req.Node)
	case req.Op == opAppend:
		defer l.endTurn(req.Node)
		err = l.append(ctx, p, req, resp)
	default:
		err = fmt.Errorf("unknown operation %d", req.Op)
	}
	if err != nil {
		resp.Err = err.Error()
	}
	return resp
}

func (l *Leader) takeTurn(ctx context.Context, node int32) error {
	if !l.turn.LockContext(ctx) {
		return ctx.Err()
	}
	free := sync.OnceFunc(l.turn.Unlock)
	timer := l.clock.AfterFunc(turnTime, free)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holder = node
	l.release = func() {
		timer.Stop()
		free()
	}
	return nil
}

func (l *Leader) endTurn(node int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holder == node {
		l.release()
	}
}

func positionAt(p *partition.Partition, offset kafkaproto.Offset) position {
	return position{Topic: p.ID().Topic, Offset: offset, Epoch: p.EpochBelow(offset)}
}

// read reports a last stable offset that covers every acknowledged write: ListOffset fails until a new leader has caught up, and a deposed
// one loses its authority. Only the producers of a topic that the registry does not own can have transactions.
func (l *Leader) read(p *partition.Partition, req *request, resp *response) error {
	latest, err := p.ListOffset(partition.ListRequest{Timestamp: partition.LatestTimestamp, ReadCommitted: true, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch})
	if err != nil {
		return err
	}
	now := l.clock.Now()
	if !now.Before(l.lease()) && l.partitions.Authority(p.ID()) != replication.Confirmed {
		return errors.New("the leader reaches neither the controller nor its followers")
	}
	ends, err := p.LogEnds(latest.LeaderEpoch)
	if err != nil {
		return err
	}
	resp.Start = ends.Start
	resp.High = latest.Offset
	resp.Time = kafkaproto.Timestamp(now.UnixMilli())
	from := req.At.Offset
	missedTombstones := req.Since != 0 && from < resp.High && p.MayHaveExpired(from, req.Since)
	if from < ends.Start || from > ends.Next || req.At != positionAt(p, from) || missedTombstones {
		resp.Reset = true
		resp.Next = positionAt(p, ends.Start)
		return nil
	}
	result := p.Read(partition.ReadRequest{
		Offset: from, MaxBytes: readBytes, MinOneBatch: true, ReadCommitted: true, ReplicaID: -1,
		CurrentLeaderEpoch: latest.LeaderEpoch, LastFetchedEpoch: kafkaproto.NoLeaderEpoch,
	})
	if result.Err != nil {
		return result.Err
	}
	defer result.Read.Release()
	resp.OpenTxn = result.LastStable < result.HighWatermark
	if resp.Batches, err = result.Read.Append(nil); err != nil {
		return err
	}
	if resp.Batches, err = withoutAborted(resp.Batches, result.Aborted); err != nil {
		return err
	}
	resp.Next = positionAt(p, result.Read.Next)
	_, err = p.Committed(latest.LeaderEpoch) // the log was not truncated meanwhile
	return err
}

func withoutAborted(batches []byte, aborted []log.AbortedTxn) (kept []byte, err error) {
	if len(aborted) == 0 {
		return batches, nil
	}
	for len(batches) > 0 {
		var batch kafkaproto.Batch
		if batch, batches, err = kafkaproto.NextBatch(batches); err != nil {
			return nil, err
		}
		if !log.IsAborted(batch, aborted) {
			kept = append(kept, batch...)
		}
	}
	return kept, nil
}

// append writes the records as one batch, which makes a change atomic, and waits until it is committed.
func (l *Leader) append(ctx context.Context, p *partition.Partition, req *request, resp *response) error {
	epoch, err := p.Epoch()
	if err != nil || len(req.Records) == 0 {
		return err
	}
	if req.At != positionAt(p, req.At.Offset) {
		return errors.New("the log was truncated")
	}
	builder := kafkaproto.NewBuilder()
	now := kafkaproto.Timestamp(l.clock.Now().UnixMilli())
	for _, r := range req.Records {
		builder.Append(kafkaproto.Record{Timestamp: now, Key: r.Key, Value: r.Value})
	}
	batch, err := builder.Batch()
	if err != nil {
		return err
	}
	written := make(chan error, 1)
	end, err := partition.RegistryAppend{Base: req.At.Offset, Records: batch, Epoch: epoch, Written: func(err error) { written <- err }}.AppendTo(p)
	if err != nil {
		return err
	}
	resp.Appended = true
	select {
	case err = <-written:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return err
	}
	return awaitCommit(ctx, p, epoch, end)
}

func awaitCommit(ctx context.Context, p *partition.Partition, epoch kafkaproto.LeaderEpoch, end kafkaproto.Offset) error {
	moved := make(chan struct{}, 1)
	waiter := partition.NewWaiter(func() { moved <- struct{}{} }) // fires once per Arm
	p.Wait(waiter)
	defer p.Unwait(waiter)
	for {
		if high, err := p.Committed(epoch); err != nil || high >= end {
			return err
		}
		select {
		case <-moved:
			waiter.Arm()
		case <-ctx.Done():
			return fmt.Errorf("waiting for the in-sync replicas: %w", ctx.Err())
		}
	}
}
