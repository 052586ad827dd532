package leader

import (
	"errors"
	"math"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/shares"
	"github.com/streambus/streambus/shares/delivery"
)

// Wanted is what a member asks of a partition.
type Wanted struct {
	Member   string
	MaxBytes int
	OneBatch bool // also if it is larger than MaxBytes
	Records  int
	Exact    bool // else the last batch is given as a whole
	Size     int  // see delivery.Wanted
	// Waiter is fired when there may be records. nil: nobody waits.
	Waiter *partition.Waiter
}

// Got is what a member has got: records of the log, and which of them are for it. Without any, Taken is empty, and Read is nil.
type Got struct {
	Read  *log.Read // has to be released after Spans were sent
	Spans []env.Span
	Bytes int
	Taken []delivery.Taken
}

// Take gives records of a partition to a member, if there are any. o are the group's Options.
func (l *Leader) Take(k shares.Key, part *partition.Partition, o *Options, w *Wanted) (got Got, err error) {
	h, err := l.holdLocked(k, part)
	switch {
	case err != nil:
		return got, err
	case h.ended != nil:
		err := h.ended
		h.mu.Unlock()
		return got, err
	case h.d == nil || h.leaving:
		h.waiters.add(w.Waiter)
		h.mu.Unlock()
		return got, nil
	case h.reading:
		h.late.add(w.Waiter)
		h.mu.Unlock()
		return got, nil
	}
	h.d.SetOptions(o.Options)
	h.reading = true
	got, err = h.take(o, w)
	h.reading = false
	if len(got.Taken) == 0 && err == nil {
		h.waiters.add(w.Waiter)
	}
	h.unlock(false)
	return got, err
}

// holdLocked is hold, with held.mu locked.
func (l *Leader) holdLocked(k shares.Key, part *partition.Partition) (*held, error) {
	for {
		h, err := l.hold(k, part)
		if err != nil {
			return nil, err
		}
		if h.mu.Lock(); !h.replaced {
			return h, nil
		}
		h.mu.Unlock()
	}
}

// take reads the log until there is something for the member, or nothing more. mu is held, but not while the log is read.
func (h *held) take(o *Options, w *Wanted) (got Got, err error) {
	for last := kafkaproto.NoOffset; ; {
		from, ok := h.d.Next()
		if !ok || from == last || w.Records <= 0 {
			return got, nil
		}
		last = from
		enough := enough{records: w.Records, from: h.d.End(), upTo: from + kafkaproto.Offset(o.MaxInFlight+w.Records)}
		h.mu.Unlock()
		read := h.readEnough(from, enough, o, w)
		h.mu.Lock()
		switch {
		case read.err != nil:
			return got, read.err
		case h.ended != nil:
			read.Release()
			return got, h.ended
		}
		h.d.StartMoved(read.start)
		taken := h.d.Take(h.l.Clock.Now(), &delivery.Wanted{
			Member: w.Member, From: from, Batches: read.of(), Records: w.Records, Exact: w.Exact, Size: w.Size,
		})
		if len(taken) > 0 {
			return read.cut(taken), nil
		}
		read.Release()
	}
}

// Available tells how many bytes a partition has for a group, without giving them to anybody. As long as that is not known, it is more than anybody wants.
// o are the group's Options.
func (l *Leader) Available(k shares.Key, part *partition.Partition, o *Options) int {
	h := l.find(k)
	if h == nil {
		return math.MaxInt32
	}
	h.mu.Lock()
	if h.d == nil || h.ended != nil {
		h.mu.Unlock()
		return math.MaxInt32
	}
	from, ok := h.d.Next()
	h.mu.Unlock()
	if !ok {
		return 0
	}
	return part.Available(from, o.ReadCommitted)
}

// LockTime is how long a member of a group may keep a record.
func (l *Leader) LockTime(group string) time.Duration { return l.Options(group).LockFor }

// readEnough reads the log for a member. Members allow far more bytes than the records that they want have, so it first tries twice as many as the
// last one needed.
func (h *held) readEnough(from kafkaproto.Offset, e enough, o *Options, w *Wanted) found {
	guess := *w
	guess.MaxBytes = min(w.MaxBytes, 2*h.needed+headerBytes)
	f := h.read(from, e, o, &guess)
	if f.err == nil && f.short && guess.MaxBytes < w.MaxBytes {
		f.Release()
		f = h.read(from, e, o, w)
	}
	if n := len(f.batches); n > 0 {
		h.needed = f.batches[n-1].end
	}
	return f
}

func (h *held) read(from kafkaproto.Offset, e enough, o *Options, w *Wanted) found {
	res := h.part.Read(partition.ReadRequest{
		Offset: from, MaxBytes: w.MaxBytes, MinOneBatch: w.OneBatch, ReadCommitted: o.ReadCommitted, CurrentLeaderEpoch: h.epoch,
		LastFetchedEpoch: kafkaproto.NoLeaderEpoch, ReplicaID: -1, Cursor: &h.cursor, Polling: true,
	})
	if errors.Is(res.Err, kafkaproto.ErrOffsetOutOfRange) { // the log begins later, or has lost its end
		start, err := h.part.ListOffset(partition.ListRequest{Timestamp: partition.EarliestTimestamp, CurrentLeaderEpoch: h.epoch})
		return found{start: start.Offset, err: err}
	}
	if res.Err != nil {
		return found{err: res.Err}
	}
	f := found{Read: res.Read, start: res.LogStart, aborted: res.Aborted, short: res.Read.Next < res.HighWatermark}
	if f.err = f.scan(e); f.err != nil {
		f.Release()
	}
	return f
}
