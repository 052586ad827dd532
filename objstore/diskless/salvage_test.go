package diskless

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

func TestSalvageReadsEachUploadOfATopicOnceAndInOrder(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCluster(t)
		s := c.service()
		c.bucket.Poke(timeline.Folder+"root", []byte("{}"))
		o := SalvageOptions{Topic: kafkaproto.TopicID{1}, Progress: func(int64) {}}
		for n := range 8 {
			time.Sleep(2 * time.Second)
			if n == 1 {
				o.Since = time.Now()
			}
			c.inject(objstore.Fault{Lost: true}, objstore.Fault{}) // each object is stored twice
			for _, topic := range []kafkaproto.TopicID{{2}, o.Topic} {
				s.AddFor(t.Context(), kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(n % 3)}, batch(n), 0, func([]byte, error) {})
			}
			s.Flush(t.Context())
		}
		c.write(s, 8, 9) // without an index
		c.bucket.Poke("root/"+objectID{epoch: 1}.name(), []byte("corrupt"))
		salvage, err := OpenSalvage(t.Context(), s.o.Store, o)
		c.check(err)
		if salvage.Unsearched != 1 {
			t.Errorf("%d objects are reported as unsearched", salvage.Unsearched)
		}
		var got []int32
		deleted, err := salvage.Read(t.Context(), func(partition int32, r kafkaproto.Record) error {
			got = append(got, 10*int32(r.Timestamp)+partition)
			return nil
		})
		c.check(err)
		if !slices.Equal(got, []int32{11, 22, 30, 41, 52, 60, 71}) || deleted != 0 || salvage.Partitions != 3 || salvage.Omitted != 2 || len(salvage.Corrupt) != 1 {
			t.Errorf("got %v in %d partitions; %d deleted, %d omitted, corrupt: %q", got, salvage.Partitions, deleted, salvage.Omitted, salvage.Corrupt)
		}
	})
}
