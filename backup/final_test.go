package backup

import (
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// transactionStore is the backup of one node with the logs t-0 and __transaction_state-0.
type transactionStore struct {
	*pointStore
	next     map[kafkaproto.TopicID]kafkaproto.Offset
	metadata kafkaproto.Timestamp // of the first round
	latest   kafkaproto.Timestamp // of the current metadata
}

var dataTopic, stateTopic = kafkaproto.TopicID{1}, kafkaproto.TopicID{2}

func newTransactionStore(t *testing.T, at kafkaproto.Timestamp) *transactionStore {
	s := &transactionStore{pointStore: newPointStore(t), next: map[kafkaproto.TopicID]kafkaproto.Offset{}, metadata: at, latest: at}
	partition := controller.Partition{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}
	image, _, err := controller.NewImage().Replay([]controller.Event{
		&controller.ClusterCreated{ClusterID: "C"}, &controller.BrokerRegistered{Broker: controller.Broker{ID: 1, Epoch: 1}},
		&controller.TopicCreated{ID: dataTopic, Name: "t"}, &controller.PartitionChanged{Topic: dataTopic, Partition: partition},
		&controller.TopicCreated{ID: stateTopic, Name: kafkaproto.TransactionsTopic}, &controller.PartitionChanged{Topic: stateTopic, Partition: partition},
	})
	s.check(err)
	data, err := encodeMetadata(image, nil)
	s.check(err)
	s.bucket.Poke("C"+metadataFolder+timeName(at), data)
	s.bucket.Poke(clustersFolder+"C", []byte("\n"))
	return s
}

// add writes a round with the new batches of some logs.
func (s *transactionStore) add(at kafkaproto.Timestamp, logs map[kafkaproto.TopicID][]kafkaproto.Batch) {
	var chunk builder
	for topic, batches := range logs {
		p := piece{Topic: topic, From: s.next[topic], Tiered: kafkaproto.NoOffset, Whole: at == s.metadata, Position: uint32(len(chunk.data))}
		for _, b := range batches {
			b.SetBaseOffset(s.next[topic])
			b.SetPartitionLeaderEpoch(0)
			s.next[topic] = b.NextOffset()
			chunk.data = append(chunk.data, b...)
		}
		p.Next = s.next[topic]
		p.Cut = p.Next
		p.Length = uint32(len(chunk.data)) - p.Position
		p.Sum = crc32.Checksum(chunk.data[p.Position:], castagnoli)
		chunk.pieces = append(chunk.pieces, p)
	}
	chunk.pieces = append(chunk.pieces, roundSummary{metadata: s.latest, oldest: s.metadata}.piece())
	data, err := chunk.bytes(nil)
	s.check(err)
	s.bucket.Poke(chunkName("C", at, 1, 0, true), data)
}

// Transaction a was committed while the clock was ahead, and compaction has removed its decision since. The decision about b is beyond the cut.
func TestMarkerFromAClockThatWasAheadStaysCommitted(t *testing.T) {
	t.Parallel()
	bubble.Test(t, testMarkerFromAClockThatWasAheadStaysCommitted)
}

func testMarkerFromAClockThatWasAheadStaysCommitted(t *testing.T) {
	const first, point = restoredAt - 30_000, restoredAt
	for _, idle := range []bool{false, true} {
		for _, stamp := range []kafkaproto.Timestamp{point, point + millis(6*time.Hour)} {
			s := newTransactionStore(t, first)
			s.add(first, map[kafkaproto.TopicID][]kafkaproto.Batch{
				dataTopic:  {transactional("a", 3), kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 4, 0, stamp)},
				stateTopic: {state{"x", 7, 4, 2, kmsg.TransactionStateCompleteCommit, stamp, nil}.batch(t)},
			})
			last := map[kafkaproto.TopicID][]kafkaproto.Batch{}
			var want []kafkaproto.Offset
			if !idle {
				want = []kafkaproto.Offset{2}
				last[dataTopic] = []kafkaproto.Batch{transactional("b", 4), kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 5, 0, point-100)}
			}
			s.add(point, last)
			values := s.restoreTopic()
			aborted := s.restoreCluster()
			if values != "a" || !slices.Equal(aborted, want) {
				t.Errorf("idle %v, stamped %d: the restored topic has %q, and the cluster aborts the offsets %v", idle, stamp, values, aborted)
			}
		}
	}
}

func (s *transactionStore) newest() (*Catalog, Point) {
	c, err := Open(s.Context(), s.store, Selection{}, nil)
	s.check(err)
	p, err := c.Point(s.Context(), time.Time{})
	s.check(err)
	return c, p
}

func (s *transactionStore) restoreTopic() (values string) {
	c, p := s.newest()
	topic, err := c.Topic(p, "t")
	s.check(err)
	s.check(topic.Read(s.Context(), env.System(), s.TempDir(), func(_ int32, r kafkaproto.Record) error {
		values += string(r.Value)
		return nil
	}))
	return values
}

// restoreCluster returns the first offsets of the aborted transactions in the restored log.
func (s *transactionStore) restoreCluster() (first []kafkaproto.Offset) {
	c, p := s.newest()
	const dir = "/data"
	machine := env.System()
	machine.FS = env.NewMem()
	_, err := c.Restore(s.Context(), p, Target{Env: machine, NodeID: 1, Broker: true, Dirs: []string{dir}})
	s.check(err)
	d, err := log.OpenDirectory(machine, dir, 1)
	s.check(err)
	defer d.Close()
	e, err := log.Open(log.Options{Directory: d, Env: machine, FlushPolicy: log.FlushNever, ReserveBytes: -1})
	s.check(err)
	defer e.Close()
	l, _ := e.Log(kafkaproto.TopicPartition{Topic: dataTopic})
	aborted, err := l.Aborted(0, l.Ends().Next)
	s.check(err)
	for _, txn := range aborted {
		first = append(first, txn.First)
	}
	return first
}
