package kafkaproto

import "github.com/twmb/franz-go/pkg/kmsg"

// A replica's log has three positions where Kafka has one log end offset. Each is an exclusive end offset: the records
// below it have reached that stage. The types differ so that a report of one position cannot be counted as another by
// mistake. The positions are called written, in the file and flushed, as in log.Ends. The names Queued and Durable remain here because
// they are exported.
type (
	// QueuedOffset is the written position: the end of the records that the log has handed to the page cache or to its buffer
	// for direct writes, and serves to followers. An append that still waits in the log's write queue is above this
	// offset. With direct writes they may be only in the memory of the process, so nothing is ever
	// acknowledged at this position.
	QueuedOffset Offset
	// InFileOffset is the end of the records that have been written to the kernel. They survive kill -9, like the
	// records that Kafka has written.
	InFileOffset Offset
	// DurableOffset is the flushed position: the end of the records that are synced. They survive a power
	// failure.
	DurableOffset Offset
)

// Positions are the three positions of one replica's log: Durable <= InFile <= Queued. A report may understate InFile and Durable.
type Positions struct {
	Queued  QueuedOffset
	InFile  InFileOffset
	Durable DurableOffset
}

// Ordered lowers InFile and Durable where they exceed the position before them.
func (p Positions) Ordered() Positions {
	p.InFile = min(p.InFile, InFileOffset(p.Queued))
	p.Durable = min(p.Durable, DurableOffset(p.InFile))
	return p
}

// AllInFile reports whether every written record is in the file.
func (p Positions) AllInFile() bool { return p.InFile >= InFileOffset(p.Queued) }

// AllDurable reports whether every written record is flushed.
func (p Positions) AllDurable() bool { return p.Durable >= DurableOffset(p.Queued) }

// FollowerReport is the state of a follower's log of one partition, as its Fetch request reports it.
type FollowerReport struct {
	Positions
	// Relaxed is set if the follower's own flush policy is not "always", so it syncs at once only if the leader requires that.
	Relaxed bool
}

// ReadFollowerReport decodes a partition of a follower's Fetch request. allFlushed is whether the request has TagAllFlushed. Durable is -1
// if the follower does not report it.
func ReadFollowerReport(p *kmsg.FetchRequestTopicPartition, allFlushed bool) FollowerReport {
	r := FollowerReport{Positions: Positions{QueuedOffset(p.FetchOffset), InFileOffset(p.FetchOffset), DurableOffset(NoOffset)}}
	if allFlushed {
		r.Durable = DurableOffset(p.FetchOffset)
	}
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		switch tag {
		case TagFlushedEnd:
			r.Durable = DurableOffset(offsetIn(value))
		case TagInFileEnd:
			r.InFile = InFileOffset(offsetIn(value))
		case TagRelaxed:
			r.Relaxed = true
		}
	})
	return r
}
