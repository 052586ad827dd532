package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// writtenPollInterval is how long a load waits for the log to write the previous machine's records before it checks
// again, unless the partition wakes it earlier.
const writtenPollInterval = time.Millisecond

var errUnloaded = errors.New("the coordinator was unloaded")

// start loads a new shard. Most partitions are empty and are loaded inline. The others are loaded on a new goroutine.
func (s *shard) start() {
	if err := s.findPartition(); err == nil {
		if ends, err := s.part.LogEnds(s.epoch); err == nil && ends.Start == ends.Next {
			s.load()
			return
		}
	}
	go s.load()
}

// load builds a new machine from the log and then runs the loop. The caller has set running.
func (s *shard) load() {
	s.host.log.Debug("loading coordinator", "topic", s.host.o.Topic, "partition", int32(s.id.Partition), "epoch", int32(s.epoch))
	started := s.host.o.Env.Clock.Now()
	m, end, records, err := s.replayLog()
	if err != nil {
		s.dropMachine(err)
		return
	}
	s.activate(m, end, records, started)
}

// activate installs a loaded machine, starts accepting requests, and processes the notifications that were queued
// during the load. end is the log end offset that the machine has replayed up to.
func (s *shard) activate(m Machine, end kafkaproto.Offset, records int, started time.Time) {
	now, paused := pause.Read(s.host.o.Env.Clock)
	s.paused = paused
	s.machine, s.published, s.callers = m, nil, make(map[machine.Ticket]caller)
	s.logEnd, s.highWatermark = end, kafkaproto.NoOffset
	s.mu.Lock()
	if s.state != unloaded {
		s.state = active
	}
	s.mu.Unlock()
	s.logLoaded(records, now.Sub(started))
	if err := s.startMachine(now); err != nil {
		s.dropMachine(err)
		return
	}
	s.run(inline)
}

func (s *shard) logLoaded(records int, took time.Duration) {
	level := slog.LevelDebug
	if records > 0 {
		level = slog.LevelInfo
	}
	s.host.log.Log(context.Background(), level, "coordinator loaded", "topic", s.host.o.Topic, "partition", int32(s.id.Partition),
		"epoch", int32(s.epoch), "records", records, "took", took)
	if f := s.host.o.Events.Loaded; f != nil {
		f(int32(s.id.Partition), records, took)
	}
}

// startMachine passes the published value to the machine, calls Loaded, and applies the results like any other
// iteration.
func (s *shard) startMachine(now time.Time) (err error) {
	defer recoverPanic(&err)
	if err := s.stepPublished(now); err != nil {
		return err
	}
	if err := s.apply(now, s.machine.Loaded(now)); err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	s.finishIteration(now)
	return nil
}

// recoverPanic converts a panic in the machine into an error. It must be deferred.
func recoverPanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
	}
}

// replayLog creates a machine and replays the whole log into it. It returns the machine, the log end offset and the
// number of records replayed.
//
// Records above the high watermark are replayed too. They are in this leader's log, so they will be committed unless
// the node loses leadership, and the machine must not make decisions that contradict them. No client can observe them
// early, because every reply and message waits until the high watermark reaches the log end offset.
//
// After dropMachine, the log may still hold records of the previous machine that it has accepted but not written (from
// ends.Written to ends.Next). They cannot be read yet, so the load waits until they are written or discarded.
func (s *shard) replayLog() (m Machine, at kafkaproto.Offset, records int, err error) {
	defer recoverPanic(&err)
	if err := s.findPartition(); err != nil {
		return nil, 0, 0, err
	}
	ends, err := s.part.LogEnds(s.epoch)
	if err != nil {
		return nil, 0, 0, err
	}
	if at = ends.Start; at < ends.Next {
		s.host.loads <- struct{}{}
		defer func() { <-s.host.loads }()
	}
	r := replayer{m: s.host.o.New(int32(s.id.Partition), s.epoch)}
	for {
		if s.isUnloaded() {
			return nil, 0, 0, errUnloaded
		}
		if ends, err = s.part.LogEnds(s.epoch); err != nil {
			return nil, 0, 0, err
		}
		at = max(at, ends.Start)
		switch {
		case at >= ends.Next:
			return r.m, at, r.records, nil
		case at >= ends.Written:
			s.awaitWritten(at)
		default:
			if at, err = s.readFrom(&r, at); err != nil {
				return nil, 0, 0, err
			}
		}
	}
}

// findPartition looks up the partition and subscribes to its high watermark, unless an earlier load has done so.
func (s *shard) findPartition() error {
	if s.part != nil {
		return nil
	}
	part, err := s.host.o.Partitions.Partition(s.id)
	if err != nil {
		return fmt.Errorf("%w: %w", errPartitionUnavailable, err)
	}
	s.part, s.waiter = part, partition.NewWaiter(s.onHighWatermarkChange)
	// The subscription lasts until shutdown, because the replies of a dropped machine may still be parked.
	part.Wait(s.waiter)
	return nil
}

func (s *shard) isUnloaded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == unloaded
}

// awaitWritten waits until the log is written past offset at, but no longer than writtenPollInterval.
func (s *shard) awaitWritten(at kafkaproto.Offset) {
	woken := make(chan struct{}, 1)
	w := partition.NewWaiter(func() { woken <- struct{}{} })
	s.part.Wait(w)
	defer s.part.Unwait(w)
	if ends, err := s.part.LogEnds(s.epoch); err != nil || ends.Written > at || ends.Next <= at {
		return
	}
	t := s.host.o.Env.Clock.NewTimer(writtenPollInterval)
	defer t.Stop()
	select {
	case <-t.C():
	case <-woken:
	}
}

// readFrom reads and replays up to Options.LoadBytes from offset at, and returns the next offset to read.
func (s *shard) readFrom(r *replayer, at kafkaproto.Offset) (kafkaproto.Offset, error) {
	read, err := s.part.ReadLog(s.epoch, at, s.host.o.LoadBytes, &r.cursor)
	if err != nil {
		return at, err
	}
	defer read.Release()
	if r.buf, err = read.Append(r.buf[:0]); err != nil {
		return at, err
	}
	if err := r.replay(r.buf, at); err != nil {
		return at, err
	}
	if read.Next <= at {
		return at, fmt.Errorf("nothing can be read at offset %d", at)
	}
	return read.Next, nil
}

// replayer decodes the batches read from the log and replays them into a machine.
type replayer struct {
	m       Machine
	records int
	buf     []byte
	cursor  log.Cursor
}

// replay replays the whole batches in buf, skipping records below offset from.
func (r *replayer) replay(buf []byte, from kafkaproto.Offset) error {
	for len(buf) > 0 {
		b, rest, err := kafkaproto.NextBatch(buf)
		if err != nil {
			return err
		}
		buf = rest
		if b.IsControl() {
			err = r.marker(b)
		} else {
			err = r.batch(b, from)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *replayer) marker(b kafkaproto.Batch) error {
	kind, _, err := b.ControlType()
	if err != nil {
		return fmt.Errorf("marker at offset %d: %w", b.BaseOffset(), err)
	}
	if kind == kafkaproto.ControlCommit || kind == kafkaproto.ControlAbort {
		r.m.ReplayMarker(int64(b.BaseOffset()), producerOf(b), kind == kafkaproto.ControlCommit)
	}
	return nil
}

func (r *replayer) batch(b kafkaproto.Batch, from kafkaproto.Offset) error {
	p := machine.NoProducer
	if b.IsTransactional() {
		p = producerOf(b)
	}
	return kafkaproto.Records(b, func(rec kafkaproto.Record) error {
		if rec.Offset < from {
			return nil
		}
		r.records++
		if err := r.m.Replay(int64(rec.Offset), p, machine.Record{Key: rec.Key, Value: rec.Value}); err != nil {
			return fmt.Errorf("record at offset %d: %w", rec.Offset, err)
		}
		return nil
	})
}

func producerOf(b kafkaproto.Batch) machine.Producer {
	return machine.Producer{ID: int64(b.ProducerID()), Epoch: int16(b.ProducerEpoch())}
}
