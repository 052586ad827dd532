package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// copyBytes is how much of a log is copied at once.
const copyBytes = 1 << 20

// restTime bounds the time for which appends are stopped while a copy replaces the log. If it is not enough, the copy tries again later.
const restTime = 200 * time.Millisecond

// run copies the log, and returns nil when the copy has replaced it. After an error it can be called again.
func (v *move) run() error {
	if err := v.follow(); err != nil {
		return err
	}
	if err := v.align(); err != nil {
		return err
	}
	for {
		select { // clear the signal: copy reads the current ends anyway
		case <-v.moved:
		default:
		}
		near, err := v.copy()
		if err != nil {
			return err
		}
		if !near {
			continue
		}
		if over, err := v.takeOver(); over || err != nil {
			return err
		}
		select {
		case <-v.moved:
		case <-v.ctx.Done():
			return v.ctx.Err()
		}
	}
}

// align truncates a copy that an earlier process has begun to the records that the log has too. It compares leader epochs, as a follower
// does (KIP-101).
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

// follow truncates the copy if the log was truncated, or if the scrubber or a recovery has found the copy corrupt. A recovery accepts that
// without further checks, because the log is intact.
func (v *move) follow() error {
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
	to := v.cut
	v.cut = kafkaproto.NoOffset
	v.mu.Unlock()
	if to < 0 || to >= v.log.Ends().Next {
		return nil
	}
	return v.truncate(to)
}

func (v *move) truncate(to kafkaproto.Offset) error {
	return v.log.Truncate(max(to, v.log.Ends().Start))
}

// copy copies up to copyBytes. near is set if little or nothing is left to copy.
func (v *move) copy() (near bool, err error) {
	m := v.p.manager
	if v.ctx.Err() != nil {
		return false, v.ctx.Err()
	}
	if d := m.moving.wait(m.now()); d > 0 {
		env.Sleep(m.ctx, m.env.Clock, d)
		return false, nil
	}
	n, err := v.copyOnce()
	m.moving.took(n, m.now())
	if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) {
		return false, nil // the log's start or end has changed since copyOnce read the ends
	}
	return n < copyBytes/2, err
}

// copyOnce copies up to copyBytes, beginning at the end of the copy. Bytes and offsets stay the same.
func (v *move) copyOnce() (int, error) {
	if err := v.follow(); err != nil {
		return 0, err
	}
	from, to := v.p.log(), v.log
	theirs, mine := from.Ends(), to.Ends()
	at := max(mine.Next, theirs.Local)
	data, err := readBytes(from, at, theirs.Written)
	if err != nil {
		return 0, err
	}
	if at > mine.Next || mine.Next == mine.Start {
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

// readBytes reads whole batches of a log, and checks their CRCs so that no damage is copied.
func readBytes(l *log.Log, from, upTo kafkaproto.Offset) ([]byte, error) {
	if from >= upTo {
		return nil, nil
	}
	read, err := l.Read(log.ReadRequest{From: from, UpTo: upTo, MaxBytes: copyBytes, MinOneBatch: true})
	if err != nil {
		return nil, err
	}
	defer read.Release()
	return read.AppendVerified(nil)
}

// takeOver replaces the log by the copy, and returns whether it has. Appends wait meanwhile. After a crash at any moment one of the two
// logs is complete, and the directories' records of the move say which: the copy is flushed first, then the record is written that makes
// it the replica, and only then is the old log deleted.
func (v *move) takeOver() (over bool, err error) {
	p, m := v.p, v.p.manager
	if err := v.to.Engine.Flush(); err != nil { // so that little is left to flush while appends wait
		return false, err
	}
	m.applying.Lock()
	defer m.applying.Unlock()
	if m.closed || p.moving() != v {
		return true, v.ctx.Err()
	}
	p.role.Lock()
	over, err = v.exchange()
	p.role.Unlock()
	if !over {
		return over, err
	}
	v.stop()
	p.logMoved()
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

// exchange is the part of takeOver during which applying and role are held.
func (v *move) exchange() (bool, error) {
	p := v.p
	from := p.Dir()
	if !v.rest() {
		return false, nil
	}
	for v.log.Ends().Next < p.log().Ends().Next {
		if _, err := v.copyOnce(); err != nil {
			return false, err
		}
	}
	if err := v.follow(); err != nil {
		return false, err
	}
	theirs, mine := p.log().Ends(), v.log.Ends()
	if mine.Local < theirs.Local {
		if err := v.log.AdvanceStart(theirs.Local); err != nil {
			return false, err
		}
		mine = v.log.Ends()
	}
	if t, ok := log.Carry(p.log()).Tiered(); ok {
		if err := log.Carry(v.log).Take(t, log.Carry(p.log()).Epochs()); err != nil {
			return false, err
		}
	}
	if mine.Next != theirs.Next || mine.Written != theirs.Next {
		return false, nil
	}
	if theirs.Start < theirs.Local {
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
		v.to.Engine.Fail(err) // so that nothing is appended to either log; the next start may use either
	}
	p.log().SetListener(nil)
	p.mu.Lock()
	p.at.Store(&stored{v.log, v.to})
	p.move = nil
	p.mu.Unlock()
	v.log.SetListener(p.logMoved)
	p.manager.shadows[p.id] = from
	return true, err
}

// rest waits until the log has written all its appends. No new ones arrive, because role is held.
func (v *move) rest() bool {
	return v.wait(func() bool { ends := v.p.log().Ends(); return ends.Next == ends.Written }) && v.p.Dir().Failed() == nil
}

// flush flushes the copy, and waits until the copy reports that end as flushed, because the partition's flushed end must not fall.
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

// wait waits until ready returns true, for at most restTime. It calls ready again whenever the ends of a log have moved.
func (v *move) wait(ready func() bool) bool {
	timer := v.p.manager.env.Clock.NewTimer(restTime)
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
