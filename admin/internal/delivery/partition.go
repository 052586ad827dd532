package delivery

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// partitionState is what a partition needs before it can be fetched.
type partitionState int

const (
	needsCommitted  partitionState = iota // its topic's id, and the group's offset
	needsStart                            // an offset by ConsumerOptions.Start, because the group has none
	needsStore                            // a commit of its first position
	needsValidation                       // a check that a new leader has the records that were fetched
	needsBounds                           // the log's start and end, because its offset is out of range
	fetchable
)

// partition is one period of ownership: a partition that is lost and assigned again is a new one. Consumer.mu guards it.
//
// Its offsets follow each other: committed <= confirmed <= next <= fetchOffset. Only a seek, a truncated log or an explicit commit
// breaks that order.
type partition struct {
	TopicPartition
	topicID  topicID
	state    partitionState
	revoking bool
	lost     bool
	end      int64 // records from here on are not delivered
	// unverified is set while the first position is beyond end. Another member may have read on, or the log may be shorter.
	unverified bool

	version      int // invalidates fetched records and running lookups when the position moves
	fetchOffset  int64
	fetchEpoch   int32 // leader epoch of the record before fetchOffset, or -1
	fetching     bool
	fetchedAt    int64 // fetcher.responses when it last had records, so that other partitions go first
	leader       leader
	replica      int32 // to fetch from until replicaUntil, in place of the leader
	replicaUntil time.Time
	retryAt      time.Time
	err          error // of the last attempt to read it
	failingSince time.Time

	next        int64 // after the last delivered record, and after any transaction markers behind it
	epoch       int32 // like fetchEpoch, for next
	unconfirmed offsetSet
	sought      bool  // ConfirmAll may move confirmed backwards
	barrier     int64 // next, when the last revocation began

	confirmed checkpoint
	committed int64
	dirty     bool  // confirmed is not committed yet
	commitErr error // why it never will be

	lineage    lineage
	newLineage bool // it is not stored yet
}

// checkpoint is what a commit stores.
type checkpoint struct {
	offset   int64
	epoch    int32
	metadata string
}

func (p *partition) setErr(err error) {
	if p.err == nil && err != nil {
		p.failingSince = time.Now()
	}
	p.err = err
}

// positioned reports whether the partition has its first position.
func (p *partition) positioned() bool { return p.state > needsStore }

// fetchedAll reports whether nothing more is to be fetched before the end.
func (p *partition) fetchedAll() bool {
	return p.positioned() && p.fetchOffset >= p.end && !p.unverified
}

func (p *partition) wantsFetch(now time.Time) bool {
	return p.state == fetchable && !p.fetching && !p.revoking && !p.fetchedAll() && !now.Before(p.retryAt)
}

// moveTo discards what was fetched, and continues at an offset.
func (p *partition) moveTo(offset int64, epoch int32) {
	p.version++
	p.fetchOffset = offset
	p.fetchEpoch = epoch
	p.next = offset
	p.epoch = epoch
	p.retryAt = time.Time{}
}

func (p *partition) position(offset int64) Position {
	return Position{TopicPartition: p.TopicPartition, Offset: offset, origin: &origin{p.topicID, p.epoch, p.committed, p.lineage}}
}

// offsetSet holds the offsets of records, in ascending runs. Compaction and transactions leave gaps, so offsets alone cannot count them.
type offsetSet struct {
	runs []offsetRun
	size int
}

type offsetRun struct{ start, end int64 }

// maxRuns bounds the memory for an application that never confirms. Beyond it, gaps count as records.
const maxRuns = 4096

func (s *offsetSet) add(records []*kgo.Record) {
	for _, r := range records {
		last := len(s.runs) - 1
		if last < 0 || s.runs[last].end < r.Offset && last < maxRuns {
			s.runs = append(s.runs, offsetRun{r.Offset, r.Offset})
			last++
		}
		s.size += int(r.Offset + 1 - s.runs[last].end)
		s.runs[last].end = r.Offset + 1
	}
}

// removeBefore removes the offsets that are less than offset.
func (s *offsetSet) removeBefore(offset int64) {
	for len(s.runs) > 0 && s.runs[0].start < offset {
		first := &s.runs[0]
		s.size -= int(min(offset, first.end) - first.start)
		if first.start = offset; first.start >= first.end {
			s.runs = s.runs[1:]
		}
	}
}

// removeFrom removes offset and those after it.
func (s *offsetSet) removeFrom(offset int64) {
	for len(s.runs) > 0 && s.runs[len(s.runs)-1].end > offset {
		last := &s.runs[len(s.runs)-1]
		s.size -= int(last.end - max(offset, last.start))
		if last.end = offset; last.start >= last.end {
			s.runs = s.runs[:len(s.runs)-1]
		}
	}
}
