package log

import (
	"github.com/streambus/streambus/kafkaproto"
)

// logStart returns the log start offset, whether or not that part is local.
func (l *modelLog) logStart() offset {
	if l.tiered != nil {
		return l.tiered.Start
	}
	return l.start
}

// truncateTiered lowers the tiered end after a truncation.
func (l *modelLog) truncateTiered() {
	if l.tiered != nil && l.tiered.End > l.next {
		l.tiered = &Tiered{l.tiered.Start, l.next}
	}
}

func sameTiered(a, b *Tiered) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

// tier sets or clears the tiered end of a log.
func (s *simulation) tier() {
	id, l := s.pick()
	m := s.now[id]
	if m.tiered != nil && s.rng.IntN(4) == 0 {
		s.note("end the tiering of %s", id)
		if err := Carry(l).Forget(); err != nil {
			s.t.Fatal(err)
		}
		m.tiered = nil
	} else {
		end := m.logStart() + offset(s.rng.Int64N(int64(max(m.next-m.logStart(), 0))+1))
		s.note("%s is tiered up to %d", id, end)
		if err := Carry(l).SetEnd(end); err != nil {
			s.t.Fatal(err)
		}
		m.tiered = &Tiered{m.logStart(), end}
	}
	s.now[id] = m
	s.did()
}

// readTiered reads what is only in an object store.
func (s *simulation) readTiered(id tp, l *Log) {
	m := s.now[id]
	if m.logStart() >= m.start {
		return
	}
	at := m.logStart() + offset(s.rng.Int64N(int64(m.start-m.logStart())))
	if _, err := l.Read(ReadRequest{From: at, UpTo: 1 << 60, MaxBytes: 1}); kafkaproto.ErrorForCode(kafkaproto.Code(err)) != kafkaproto.ErrOffsetMovedToTieredStorage {
		s.t.Fatalf("read %s at %d, which is on this disk from %d on: %v", id, at, m.start, err)
	}
}
