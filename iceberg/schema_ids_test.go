package iceberg

import (
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func TestProgressRemembersWhereTheMirroredRecordsEnd(t *testing.T) {
	const own = 2 * controller.MirrorEpochGap
	topic := &controller.Topic{Origin: &controller.Origin{PromotedAt: own}, Partitions: []*controller.Partition{{LeaderEpoch: 2 * own}, {LeaderEpoch: 3}}}
	c := &cursor{partitionResult: &partitionResult{}, firstOwnEpoch: firstOwnEpoch(topic)}
	expect := func(partition int32, offset kafkaproto.Offset, want bool) {
		t.Helper()
		p := progress{Positions: []position{c.Position, {Offset: 10}}}
		if p.mayBeMirrored(topic, partition, offset) != want {
			t.Errorf("offset %d of partition %d at %+v: want mirrored: %v", offset, partition, c.Position, want)
		}
	}
	c.advance(7, 0, 5)
	expect(0, 4, true)
	expect(1, 4, false) // the partition was added after the promotion
	for i := range kafkaproto.LeaderEpoch(2 * maxEpochs) {
		c.advance(own+i, c.Position.Offset, c.Position.Offset+1)
		expect(0, 4, true)
		expect(0, 5, false)
	}
	c.Position.Own = epochStart{} // as an earlier release stores it
	expect(0, 5, true)
	expect(0, c.Position.Offset-maxEpochs, false)
}
