package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// copyBytes is the size of the chunks in which a log is copied.
const copyBytes = 1 << 20

// maxAppendPause limits each wait during which appends are blocked for a copy to replace the log. If it is exceeded,
// the move retries later.
const maxAppendPause = 200 * time.Millisecond

// run copies the log, and returns nil when the copy has replaced it. It may be called again after an error.
func (v *move) run() error {
	if err := v.followTruncation(); err != nil {
		return err
	}
	if err := v.align(); err != nil {
		return err
	}
	for {
		select { // clear the signal, because copy reads the current offsets anyway
		case <-v.moved:
		default:
		}
		caughtUp, err := v.copy()
		if err != nil {
			return err
		}
		if !caughtUp {
			continue
		}
		if done, err := v.takeOver(); done || err != nil {
			return err
		}
		select {
		case <-v.moved:
		case <-v.ctx.Done():
			return v.ctx.Err()
		}
	}
}

// align truncates a copy from an earlier process to the records that it shares with the log. It compares leader epochs,
// as a follower does (KIP-101).
func (v *move) align() error {
	ends := v.log.Ends()
	if ends.Next == ends.Start {
		return nil
	}
	last := v.log.LastRecordEpoch()
	epoch, end := v.p.log().EndOfEpoch(last)
	if epoch != last {
		end = ends.Start
	}
	if end >= ends.Next {
		return nil
	}
	return v.truncate(end)
}

// followTruncation truncates the copy if the log was truncated, or if the scrubber or a recovery has found the copy
// corrupt. Recovery accepts a corrupt copy without further checks, because the log is intact.
func (v *move) followTruncation() error {
	if hole, corrupt := v.log.FirstHole(); corrupt {
		if err := v.truncate(hole); err != nil {
			return err
		}
		signalOne(v.moved) // there is more to copy
		if err := v.align(); err != nil {
			return err
		}
	}
	v.mu.Lock()
	to := v.truncateTo
	v.truncateTo = kafkaproto.NoOffset
	v.mu.Unlock()
	if to < 0 || to >= v.log.Ends().Next {
		return nil
	}
	return v.truncate(to)
}

func (v *move) truncate(to kafkaproto.Offset) error {
	return v.log.Truncate(max(to, v.log.Ends().Start))
}

// copy copies up to copyBytes, subject to the throttle. caughtUp is true if little or nothing is left to copy.
func (v *move) copy() (caughtUp bool, err error) {
	m := v.p.manager
	if v.ctx.Err() != nil {
		return false, v.ctx.Err()
	}
	if d := m.moveThrottle.wait(m.now()); d > 0 {
		env.Sleep(m.ctx, m.env.Clock, d)
		return false, nil
	}
	n, err := v.copyOnce()
	m.moveThrottle.record(n, m.now())
	if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) {
		return false, nil // the log's start or end offset has changed since copyOnce read them
	}
	return n < copyBytes/2, err
}

// copyOnce copies up to copyBytes, starting at the end of the copy. It preserves bytes and offsets.
func (v *move) copyOnce() (int, error) {
	if err := v.followTruncation(); err != nil {
		return 0, err
	}
	from, to := v.p.log(), v.log
	source, dest := from.Ends(), to.Ends()
	at := max(dest.Next, source.Local)
	data, err := readBytes(from, at, source.Written)
	if err != nil {
		return 0, err
	}
	if at > dest.Next || dest.Next == dest.Start {
		// The log start offset may be in the middle of a batch. The whole batch is copied.
		if len(data) > 0 {
			at = min(at, kafkaproto.Batch(data).BaseOffset())
		}
		if err := to.AdvanceStart(at); err != nil {
			return 0, err
		}
	}
	if len(data) == 0 {
		return 0, nil
	}
	written := make(chan error, 1)
	_, err = to.Append(log.Append{Data: data, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }})
	if err == nil {
		err = <-written
	}
	return len(data), err
}

// readBytes reads whole batches of a log.
func readBytes(l *log.Log, from, upTo kafkaproto.Offset) ([]byte, error) {
	if from >= upTo {
		return nil, nil
	}
	read, err := l.Read(log.ReadRequest{From: from, UpTo: upTo, MaxBytes: copyBytes, MinOneBatch: true})
	if err != nil {
		return nil, err
	}
	defer read.Release()
	return read.Append(nil)
}

// takeOver replaces the log with the copy, and reports whether the move has ended. Appends wait meanwhile.
//
// After a crash at any point, one of the two logs is complete, and the directories' records of the move identify it.
// The order guarantees that: takeOver first flushes the copy, then writes the record that makes it the replica, and
// only then deletes the old log.
func (v *move) takeOver() (done bool, err error) {
	p, m := v.p, v.p.manager
	if err := v.to.Engine.Flush(); err != nil { // so that little is left to flush while appends wait
		return false, err
	}
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	if m.closed || p.moving() != v {
		return true, v.ctx.Err()
	}
	p.roleMu.Lock()
	done, err = v.swapLogs()
	p.roleMu.Unlock()
	if !done {
		return done, err
	}
	v.stop()
	p.onLogUpdate()
	if err != nil {
		return true, err
	}
	if f := m.events.Moved; f != nil {
		f(p.id, v.to.Path)
	}
	if err := m.clearShadow(p.id); err != nil {
		m.clearLater(p.id, err)
	}
	return true, nil
}

// swapLogs is the part of takeOver that runs under applyMu and roleMu.
func (v *move) swapLogs() (bool, error) {
	p := v.p
	from := p.Dir()
	if !v.drainAppends() {
		return false, nil
	}
	for v.log.Ends().Next < p.log().Ends().Next {
		if _, err := v.copyOnce(); err != nil {
			return false, err
		}
	}
	if err := v.followTruncation(); err != nil {
		return false, err
	}
	source, dest := p.log().Ends(), v.log.Ends()
	if dest.Local < source.Local {
		if err := v.log.AdvanceStart(source.Local); err != nil {
			return false, err
		}
		dest = v.log.Ends()
	}
	if t, ok := log.Carry(p.log()).Tiered(); ok {
		if err := log.Carry(v.log).Take(t, log.Carry(p.log()).Epochs()); err != nil {
			return false, err
		}
	}
	if dest.Next != source.Next || dest.Written != source.Next {
		return false, nil
	}
	if source.Start < source.Local {
		if err := log.Carry(v.log).CopyProducers(p.log()); err != nil {
			return false, err
		}
	}
	if epoch, start := p.log().LatestEpoch(); epoch >= 0 {
		v.log.AssignEpoch(epoch, start)
	}
	v.log.NoteHighWatermark(p.log().HighWatermark())
	v.log.SetConfig(p.topic.Load().log)
	if err := v.flush(); err != nil {
		return false, err
	}
	err := v.to.Directory.TakeOver(p.id)
	if err != nil && !errors.Is(err, log.ErrFailed) {
		return false, err
	}
	if err != nil {
		v.to.Engine.Fail(err) // either log may be the replica after a restart, so neither may accept appends
	}
	p.log().SetListener(nil)
	p.mu.Lock()
	p.location.Store(&logLocation{v.log, v.to})
	p.move = nil
	relies := p.relies()
	p.mu.Unlock()
	v.log.DeferSyncs(relies)
	v.log.SetListener(p.onLogUpdate)
	p.manager.shadows[p.id] = from
	return true, err
}

// drainAppends waits until the log has written all accepted appends. No new ones arrive, because roleMu is held.
func (v *move) drainAppends() bool {
	return v.wait(func() bool { ends := v.p.log().Ends(); return ends.Next == ends.Written }) && v.p.Dir().Failed() == nil
}

// flush syncs the copy and waits until it reports that, because the partition's flushed position must not fall.
func (v *move) flush() error {
	v.log.SetListener(func() { signalOne(v.moved) })
	if err := v.to.Engine.Flush(); err != nil {
		return err
	}
	if !v.wait(func() bool { ends := v.log.Ends(); return ends.Flushed >= ends.Written || ends.Start >= ends.Written }) {
		return errNotFlushed
	}
	return nil
}

var errNotFlushed = errors.New("timed out flushing the replica copy")

// wait waits for at most maxAppendPause until ready returns true. It calls ready again whenever the positions of a log
// change.
func (v *move) wait(ready func() bool) bool {
	timer := v.p.manager.env.Clock.NewTimer(maxAppendPause)
	defer timer.Stop()
	for !ready() {
		select {
		case <-v.moved:
		case <-timer.C():
			return false
		case <-v.ctx.Done():
			return false
		}
	}
	return true
}
