package log

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
)

// CreateLog creates a log, or opens it if it exists. See CreateLogs.
func (e *Engine) CreateLog(id kafkaproto.TopicPartition, cfg LogConfig) (*Log, error) {
	logs, err := e.CreateLogs([]tp{id}, cfg)
	if err != nil {
		return nil, err
	}
	return logs[0], nil
}

// CreateLogs creates logs, or opens those that exist, and returns them in the order of ids. It needs one write and one
// sync for any number of logs. A quarantined log is restored with its records. After an error none of the logs may be
// used, and the call can be retried.
func (e *Engine) CreateLogs(ids []kafkaproto.TopicPartition, cfg LogConfig) ([]*Log, error) {
	e.admin.Lock()
	defer e.admin.Unlock()
	if err := e.usable(); err != nil {
		return nil, err
	}
	var body []byte
	shared := e.config(cfg)
	logs, fresh := make([]*Log, len(ids)), []*Log(nil)
	for i, id := range ids {
		l := e.lookup(id)
		if l == nil {
			l = e.addLog(id)
			fresh = append(fresh, l)
			body = format.AppendControl(body, format.CtlCreate, id, nil)
		}
		logs[i] = l
		l.mu.Lock()
		l.setConfig(shared)
		if l.rare().quarantined != 0 {
			body = format.AppendControlInt(body, format.CtlQuarantine, id, -1)
		}
		l.mu.Unlock()
	}
	if err := e.writeControl(body); err != nil {
		for _, l := range fresh {
			l.cancelCreation()
		}
		return nil, err
	}
	return logs, nil
}

// cancelCreation removes a log whose creation could not be written.
func (l *Log) cancelCreation() {
	l.mu.Lock()
	created := l.created
	if !created {
		l.dead = true
	}
	l.mu.Unlock()
	if !created {
		l.e.removeLog(l)
	}
}

// writeControl writes control records and waits until they are written and, under FlushAlways, durable.
func (e *Engine) writeControl(body []byte) error {
	if len(body) == 0 {
		return nil
	}
	if err := e.waitWritten(item{data: body}); err != nil {
		return err
	}
	if e.flushPolicy() != FlushAlways {
		return nil
	}
	return e.sync.wait(position(e.write.publishedEnd.Load()))
}

// waitWritten queues an item and waits until it is written.
func (e *Engine) waitWritten(it item) error {
	written := make(chan error, 1)
	it.done = func(err error) { written <- err }
	if err := e.queue.push(it); err != nil {
		return err
	}
	return <-written
}

// DeleteLogs deletes logs with all their records. It ignores logs that do not exist. Reads that have already returned
// stay valid. The disk space is freed soon afterwards. Under FlushAlways the deletion is durable when DeleteLogs
// returns.
func (e *Engine) DeleteLogs(ids ...kafkaproto.TopicPartition) error {
	e.admin.Lock()
	defer e.admin.Unlock()
	if err := e.usable(); err != nil {
		return err
	}
	var body []byte
	var dying []*Log
	var offsets [][2]offset // the start and end of each
	for _, id := range ids {
		l := e.lookup(id)
		if l == nil {
			continue
		}
		l.mu.Lock()
		if !l.dead && !l.deleting {
			l.deleting = true
			dying = append(dying, l)
			offsets = append(offsets, [2]offset{l.start, l.next})
			body = format.AppendControl(body, format.CtlDelete, id, nil)
		}
		l.mu.Unlock()
	}
	err := e.writeControl(body)
	if err != nil && !errors.Is(err, ErrFailed) {
		for _, l := range dying {
			l.cancelDeletion()
		}
	}
	if report := e.opts.Events.Deleted; report != nil && err == nil {
		for i, l := range dying {
			report(l.id, offsets[i][0], offsets[i][1])
		}
	}
	return err
}

// cancelDeletion cancels a deletion that could not be written.
func (l *Log) cancelDeletion() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deleting = false
}

// Quarantine marks a log that is absent from the cluster metadata. The log is no longer served, and is deleted after
// Options.QuarantineTime unless CreateLog is called for it.
func (e *Engine) Quarantine(id kafkaproto.TopicPartition) error {
	e.admin.Lock()
	defer e.admin.Unlock()
	l := e.lookup(id)
	if l == nil {
		return nil
	}
	l.mu.Lock()
	already := l.rare().quarantined != 0
	l.mu.Unlock()
	if already {
		return nil
	}
	now := e.env.Clock.Now().UnixMilli()
	if err := e.writeControl(format.AppendControlInt(nil, format.CtlQuarantine, id, now)); err != nil {
		return err
	}
	if e.opts.Events.Quarantined != nil {
		e.opts.Events.Quarantined(id)
	}
	return nil
}

// AssignEpoch records that a leader epoch starts at an offset. The change is visible immediately. AssignEpoch does not
// wait for the control record, which becomes durable with the next sync.
func (l *Log) AssignEpoch(epoch kafkaproto.LeaderEpoch, start kafkaproto.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.usable() != nil || l.load() != nil {
		return
	}
	if latest, _ := l.epochs().Latest(); epoch <= latest {
		return
	}
	l.pendingEpoch = leaderepoch.Entry{Epoch: epoch, Start: start}
	body := binary.BigEndian.AppendUint32(nil, uint32(epoch))
	body = binary.BigEndian.AppendUint64(body, uint64(start))
	_ = l.e.queue.push(item{data: format.AppendControl(nil, format.CtlEpoch, l.id, body), noSync: true})
}

// epochs returns the log's leader epochs, including one whose record is not written yet. The lock is held and the state
// is loaded.
func (l *Log) epochs() leaderepoch.Table {
	if l.pendingEpoch.Epoch < 0 {
		return l.state.Epochs
	}
	if latest, _ := l.state.Epochs.Latest(); l.pendingEpoch.Epoch <= latest {
		return l.state.Epochs
	}
	return l.state.Epochs.Assign(l.pendingEpoch.Epoch, l.pendingEpoch.Start)
}

// LatestEpoch returns the latest leader epoch and its start offset, or -1 and -1 if there is none.
func (l *Log) LatestEpoch() (kafkaproto.LeaderEpoch, kafkaproto.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	return l.epochs().Latest()
}

// LastRecordEpoch returns the leader epoch of the last written record, or -1 if there is none. LatestEpoch may be
// later, if its leader has written nothing yet.
func (l *Log) LastRecordEpoch() kafkaproto.LeaderEpoch {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rare().logStart(l.start) >= l.written || l.load() != nil {
		return kafkaproto.NoLeaderEpoch
	}
	for t := l.epochs(); len(t) > 0; t = t[:len(t)-1] {
		if epoch, start := t.Latest(); start < l.written {
			return epoch
		}
	}
	return kafkaproto.NoLeaderEpoch
}

// EndOfEpoch returns the largest leader epoch that is not above the requested one, and its end offset (KIP-101). For
// the latest epoch that is the log end offset. For an epoch above all known ones it returns -1 and -1.
func (l *Log) EndOfEpoch(epoch kafkaproto.LeaderEpoch) (kafkaproto.LeaderEpoch, kafkaproto.Offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	return l.epochs().End(epoch, l.next)
}
