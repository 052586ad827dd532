package broker

// Consumers' fetch offsets, for the diagnosis of groups (partition/fetch_positions.go). A session reports each offset that has changed, and
// all its partitions at intervals. That allocates nothing, and takes no lock that another consumer takes.

import (
	"time"

	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/monotime"
)

const notePositionsInterval = 5 * time.Second

// memberKey returns the Key that the client has as a member of a group, by the connection's first fetch.
func (r *request) memberKey() int64 {
	if r.conn.memberKey == 0 {
		r.conn.memberKey = diagnosis.NewMember(textOf(r.header.ClientID), memberHost(r.conn.ip)).Key()
	}
	return r.conn.memberKey
}

// notePositions reports the fetch offsets that are due.
func (f *fetch) notePositions() {
	if f.memberKey == 0 {
		return
	}
	now := monotime.Of(f.s.env.Clock.Now())
	if now.Sub(f.session.positionsNoted) >= notePositionsInterval {
		f.session.positionsNoted = now
		for _, p := range f.session.partitions {
			f.notePosition(p, now)
		}
		return
	}
	for p := f.session.first; p != nil; p = p.next {
		if p.offset != p.notedOffset {
			f.notePosition(p, now)
		}
	}
}

func (f *fetch) notePosition(p *sessionPartition, now monotime.Instant) {
	if p.part != nil && p.result.Err == nil {
		p.part.NoteFetch(now, f.memberKey, p.offset)
		p.notedOffset = p.offset
	}
}
