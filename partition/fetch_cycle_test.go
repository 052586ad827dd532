package partition

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// A leader acknowledges records by the flushed end, so it must decode the true value whether or not it supports
// kafkaproto.TagAllFlushed.
func TestFetchOmitsFlushedEndOnlyIfLeaderCanInferIt(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := &followerState{p: startNode(t, "always").one("t"), corruptAt: kafkaproto.NoOffset}
		for _, c := range []struct {
			allFlushed bool
			flushed    kafkaproto.Offset
			tags       int
		}{{true, 9, 0}, {true, 8, 1}, {true, 0, 1}, {false, 9, 1}, {false, 8, 1}} {
			topics := fetchTopics{allFlushed: c.allFlushed}
			topics.add(f, replication.Fetch{Offset: 9, FlushedEnd: c.flushed}, kafkaproto.AnyHighWatermark, 1)
			p := &topics.list[0].Partitions[0]
			if got := kafkaproto.Offset(kafkaproto.ReadFollowerReport(p, c.allFlushed).Durable); got != c.flushed || p.UnknownTags.Len() != c.tags {
				t.Errorf("%+v: the leader reads %d from %d tags", c, got, p.UnknownTags.Len())
			}
		}
	})
}
