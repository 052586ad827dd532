package broker

// Consumers' fetch offsets, for the diagnosis of groups (partition/fetch_positions.go). A session reports each offset that has changed, and
// all its partitions at intervals. That allocates nothing, and takes no lock that another consumer takes.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/librdkafka"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

const notePositionsInterval = 5 * time.Second

// consumer identifies the client of the request's connection, by the connection's first fetch.
func (r *request) consumer(req *kmsg.FetchRequest) partition.Consumer {
	c := r.conn
	if c.consumer.Client != 0 {
		return c.consumer
	}
	c.consumer = partition.Consumer{Client: r.memberKey(), Pacing: c.pacing()}
	if c.forwarded {
		c.consumer.Pacing = diagnosis.Pacing(max(kafkaproto.TaggedOffset(&req.UnknownTags, kafkaproto.TagPacing), 0))
	}
	return c.consumer
}

// pacing returns the pacing of the library that the client has named.
func (c *conn) pacing() diagnosis.Pacing {
	switch {
	case c.software == "apache-kafka-java":
		return diagnosis.OnPoll
	case c.software == "kgo":
		return diagnosis.OneAhead
	case librdkafka.Is(c.software, c.softwareVersion):
		return diagnosis.Background
	}
	return diagnosis.UnknownPacing
}

// notePositions reports the fetch offsets that are due.
func (f *fetch) notePositions() {
	if f.consumer.Pacing == diagnosis.UnknownPacing {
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
		p.part.NoteFetch(now, f.consumer, p.notedOffset, p.offset)
		p.notedOffset = p.offset
	}
}

// memberKey returns the Key that the request's client has as a member of a group.
func (r *request) memberKey() int64 {
	member := diagnosis.NewMember("", textOf(r.header.ClientID), memberHost(r.conn.ip))
	return member.Key()
}
