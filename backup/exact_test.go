package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// Under version 1, several transactions of one millisecond precede the cut. Only their number tells which marker follows it.
func TestMarkersOfOneMillisecondAreCounted(t *testing.T) {
	const cut = restoredAt - skewMillis
	o := newOutcomes(restoredAt)
	for _, at := range []kafkaproto.Timestamp{cut - 5, cut, cut, cut} {
		for _, s := range []kmsg.TransactionState{kmsg.TransactionStatePrepareCommit, kmsg.TransactionStateCompleteCommit} {
			err := o.addAll(kafkaproto.TopicPartition{}, state{"a", 7, 3, 1, s, at, []int32{0}}.batch(t), 1)
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	var earlier markerTimes
	for i, at := range []kafkaproto.Timestamp{cut - 5, cut, cut, cut, cut + 1, cut + 1} {
		marker := kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 3, 0, at)
		err := o.correct(place{"t", 0}, marker, earlier)
		kind, _, _ := marker.ControlType()
		if err != nil || (kind == kafkaproto.ControlCommit) != (at <= cut) {
			t.Errorf("marker %d is of type %d: %v", i, kind, err)
		}
		earlier = earlier.add(at)
	}
}

// Compaction has added a delete horizon, which makes the marker longer.
func TestCompactedMarkerIsTakenBackInPlace(t *testing.T) {
	commit := kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 3, 0, restoredAt)
	marker, err := commit.AppendFiltered(nil, []bool{true}, restoredAt+86_400_000)
	if err != nil || len(marker) == len(commit) {
		t.Fatalf("the marker has %d bytes: %v", len(marker), err)
	}
	err = newOutcomes(restoredAt).correct(place{"t", 0}, marker, nil)
	whole, parseErr := kafkaproto.SingleBatch(marker)
	err = errors.Join(err, parseErr)
	if err != nil {
		t.Fatal(err)
	}
	kind, _, err := whole.ControlType()
	if err != nil || kind != kafkaproto.ControlAbort || whole.CheckCRC() != nil {
		t.Errorf("the marker is of type %d: %v, %v", kind, err, whole.CheckCRC())
	}
}

func TestScanFindsCompactionThatMayHavePassedTheCut(t *testing.T) {
	// A word is a batch: a key in a transaction, a marker that is old (.) or in doubt (?), or a removed batch (_).
	for log, exact := range map[string]bool{
		"a . a ?":         true,
		"_ . a . a ?":     true,  // the last a would have replaced the one before
		"_ . a . b ?":     false, // b may have replaced the first record
		"_ . a ?":         false,
		"_ . a":           false, // its marker may have followed at once
		"a . a . _ . a ?": true,
		"a . a . _ . b ?": false, // the repetition precedes the removal
		"_ . a . a . _":   false,
		"_":               false, // also without a transaction
	} {
		words := strings.Fields(log)
		s := newCompactionScan("t", piece{Next: kafkaproto.Offset(len(words))}, restoredAt)
		for i, word := range words {
			bb := kafkaproto.NewBuilder()
			bb.ProducerID = 7
			bb.Transactional = true
			bb.Append(kafkaproto.Record{Key: []byte(word)})
			b := mustBatch(bb)
			switch word {
			case "_":
				continue
			case ".":
				b = kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 0, 0, restoredAt-5000)
			case "?":
				b = kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, 0, 0, restoredAt-500)
			}
			b.SetBaseOffset(kafkaproto.Offset(i))
			err := s.add(b)
			if err != nil {
				t.Fatal(err)
			}
		}
		if s.exact() != exact {
			t.Errorf("%q is exact: %v", log, s.exact())
		}
	}
}

// The leader of t-0 is lost between two rounds, after which its coordinator has a transaction of that or of another partition.
func TestTransactionOfALeaderlessPartitionIsAGap(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const first, point = restoredAt - 10_000, restoredAt
		for partition, torn := range []bool{true, false} {
			s := newTransactionStore(t, first)
			s.add(first, map[kafkaproto.TopicID][]kafkaproto.Batch{dataTopic: {batchAt(0, 1)}, stateTopic: nil})
			_, p := s.newest()
			image, _, err := p.image.Replay([]controller.Event{&controller.PartitionChanged{Topic: dataTopic, Partition: controller.Partition{
				Leader: controller.NoLeader, LeaderEpoch: 1, PartitionEpoch: 1, Replicas: []int32{1}, ISR: []int32{1},
			}}})
			s.check(err)
			data, err := encodeMetadata(image, nil)
			s.check(err)
			s.bucket.Poke("C"+metadataFolder+timeName(point), data)
			s.latest = point
			decision := state{"x", 7, 4, 2, kmsg.TransactionStatePrepareCommit, point - 5000, []int32{int32(partition)}}
			s.add(point, map[kafkaproto.TopicID][]kafkaproto.Batch{stateTopic: {decision.batch(t)}})

			c, p := s.newest()
			topic, err := c.Topic(p, "t")
			s.check(err)
			err = topic.Plan(t.Context())
			advice := "the nearest exact restore point is " + timeOf(first).UTC().Format(time.RFC3339)
			if torn != errors.Is(err, ErrGaps) || (torn && !strings.HasSuffix(err.Error(), advice)) {
				t.Errorf("with a transaction in partition %d: %v", partition, err)
			}
		}
	})
}

func TestNewestPieceOfAReplacedLeaderIsNotCurrent(t *testing.T) {
	var parts []placed
	for _, text := range []string{"10 0-9 whole since=10 node=2", "20 0-12 whole since=20 epoch=2 node=3", "30 9-15 since=10 node=2"} {
		parts = append(parts, put(t, text))
	}
	h := plainHistory(30, parts)
	if h.current(&controller.Partition{Leader: controller.NoLeader, LeaderEpoch: 3}) {
		t.Error("the log is current")
	}
	if successor := parts[1]; h.needs(rankOf(successor.id, &successor.piece), &successor.piece) {
		t.Error("the log joins two histories")
	}
}
