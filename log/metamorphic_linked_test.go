package log

import (
	"slices"
)

// modelLink is a segment that a log was imported with.
type modelLink struct {
	base, last offset
	newest     int64
}

// linkOf returns the imported segment that has a batch.
func (l *modelLog) linkOf(b modelBatch) (modelLink, bool) {
	i := slices.IndexFunc(l.links, func(k modelLink) bool { return k.base <= b.base && b.last <= k.last })
	if i < 0 {
		return modelLink{}, false
	}
	return l.links[i], true
}

// firstLinked is firstSegment for a log that begins with an imported segment.
func (l *modelLog) firstLinked(k modelLink) (n int, s modelSegment, newest int64) {
	for ; n < len(l.batches) && l.batches[n].last <= k.last; n++ {
		s.bytes += l.batches[n].bytes
	}
	if s.end = l.next; n < len(l.batches) {
		s.end = l.batches[n].base
		if next, ok := l.linkOf(l.batches[n]); ok {
			s.end = next.base
		}
	}
	return n, s, k.newest
}

// segmentLast is the last offset of the first segment, which has n batches.
func (l *modelLog) segmentLast(n int) offset {
	if k, ok := l.linkOf(l.batches[0]); ok {
		return k.last
	}
	return l.batches[n-1].last
}

// truncateLinks ends the imported segments at the log's last batch, after a truncation.
func (l *modelLog) truncateLinks() {
	last := offset(-1)
	if n := len(l.batches); n > 0 {
		last = l.batches[n-1].last
	}
	l.links = slices.Clone(l.links)
	for i := range l.links {
		l.links[i].last = min(l.links[i].last, last)
	}
	l.dropLinks()
}

// dropLinks drops the imported segments below the start. Unlike others, they never get another batch.
func (l *modelLog) dropLinks() {
	for len(l.batches) > 0 {
		if k, ok := l.linkOf(l.batches[0]); !ok || k.last >= l.start {
			return
		}
		l.batches = l.batches[1:]
	}
}

// importLogs lets most logs begin with segments of Kafka. These have gaps, and indexes that are right, wrong or missing.
func (s *simulation) importLogs() {
	var logs []*kafkaLog
	for i := range 5 {
		k := newKafkaLog(s.w, topic(1+i/2, int32(i%2)), offset(s.rng.IntN(2)*1000))
		m := modelLog{}
		for left := s.rng.IntN(6); left > 0; left-- {
			for range 1 + s.rng.IntN(15) {
				k.End += offset(s.rng.IntN(8) / 6 * 3)
				m.append(k.add(spec{n: 1 + s.rng.IntN(5), size: s.rng.IntN(100), time: testTime.UnixMilli() + int64(s.rng.IntN(100000))}.batch(s.t)))
			}
			if left > 1 {
				k.End += offset(s.rng.IntN(3))
			}
			segment := k.roll()
			m.links = append(m.links, modelLink{segment.Base, k.End - 1, int64(segment.MaxTimestamp)})
			s.spoilIndex(segment.Index)
		}
		k.Start += offset(s.rng.Int64N(int64(k.End-k.Start)/4 + 1))
		m.start, m.next = k.Start, k.End
		m.dropLinks()
		s.note("import %s from %d: %v", k.ID, m.start, m.links)
		s.now[k.ID], logs = m, append(logs, k)
	}
	mustImport(s.w, logs...)
}

func (s *simulation) spoilIndex(path string) {
	index := mustRead(s.w, path)
	switch s.rng.IntN(5) {
	case 0:
		must(s.t, s.w.mem.Remove(path))
		return
	case 1:
		index = append(index, make([]byte, 100)...)
	case 2:
		for range len(index) / 8 {
			index[s.rng.IntN(len(index))] ^= 1 << s.rng.IntN(8)
		}
	}
	must(s.t, s.w.mem.WriteFileAtomic(path, index))
}

// checkLink checks one linked file, as the scrubber does.
func (s *simulation) checkLink() {
	ids := s.e.linked.inState(linkUnchecked, linkChecked)
	if len(ids) == 0 || s.rng.IntN(6) > 0 {
		return
	}
	id := ids[s.rng.IntN(len(ids))]
	s.note("check linked file %d", id)
	if corrupt, err := (linkCheck{s.e, unpaced}).recheck(id, 0, 1<<30); err != nil || len(corrupt) > 0 {
		s.t.Fatalf("linked file %d: %v, %v", id, corrupt, err)
	}
}
