package backup

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// readCommitted returns the values that a committedReader emits for the batches of partition t-0.
func readCommitted(t *testing.T, o *outcomes, link string, batches []kafkaproto.Batch) (got string) {
	t.Helper()
	var data []byte
	for i, b := range batches {
		b.SetBaseOffset(kafkaproto.Offset(i))
		b.SetPartitionLeaderEpoch(0)
		data = append(data, b...)
	}
	l := &restoredLog{history: &history{topic: "t", end: 100, upTo: restoredAt}, markers: map[kafkaproto.ProducerID]markerTimes{}}
	l.origin.Link = link
	r := committedReader{log: l, cut: newOutcomes(restoredAt), emit: func(r kafkaproto.Record) error {
		got += string(r.Value)
		return nil
	}}
	if err := r.take(l.history, data); err != nil {
		t.Fatal(err)
	}
	if err := r.finish(o); err != nil {
		t.Fatal(err)
	}
	return got
}

func transactional(value string, epoch int16) kafkaproto.Batch {
	bb := kafkaproto.NewBuilder()
	bb.ProducerID, bb.ProducerEpoch, bb.Transactional = 7, kafkaproto.ProducerEpoch(epoch), true
	bb.Append(kafkaproto.Record{Value: []byte(value)})
	return mustBatch(bb)
}

// The coordinator has committed transaction a before the cut, and b after it. Wherever a partition's copy ends, it must have a and not b.
func TestTopicRestoreFollowsCoordinator(t *testing.T) {
	for version := int16(1); version <= 2; version++ {
		bump := version - 1
		o := newOutcomes(restoredAt)
		for _, s := range []state{
			{"x", 7, 3 + bump, version, kmsg.TransactionStatePrepareCommit, restoredAt - 1500, []int32{0}},
			{"x", 7, 3 + bump, version, kmsg.TransactionStateCompleteCommit, restoredAt - 1300, nil},
			{"x", 7, 3 + bump, version, kmsg.TransactionStateOngoing, restoredAt - 1200, []int32{0}},
		} {
			if err := o.addAll(kafkaproto.TopicPartition{}, s.batch(t), 1); err != nil {
				t.Fatal(err)
			}
		}
		marker := func(epoch int16, at kafkaproto.Timestamp) kafkaproto.Batch {
			return kafkaproto.ControlBatch(kafkaproto.ControlCommit, 7, kafkaproto.ProducerEpoch(epoch), 0, at)
		}
		batches := []kafkaproto.Batch{
			transactional("a", 3), batchAt(0, 1), marker(3+bump, restoredAt-1400), transactional("b", 3+bump), marker(3+2*bump, restoredAt-100),
		}
		for end := 2; end <= len(batches); end++ {
			if got := readCommitted(t, o, "", batches[:end]); got != "av" {
				t.Errorf("version %d: %d batches give %q", version, end, got)
			}
		}
		if got := readCommitted(t, o, "link", batches); got != "avb" {
			t.Errorf("version %d: a mirror, whose transactions the source decides, has %q", version, got)
		}
	}
}

// A partition below its minimum ISR gets no marker for as long as that lasts, while the others have theirs.
func TestOldDecisionWithoutMarkerStillCommits(t *testing.T) {
	o := newOutcomes(restoredAt)
	decided := state{"x", 7, 4, 2, kmsg.TransactionStatePrepareCommit, restoredAt - millis(remembered) - 1, []int32{0, 1}}
	if err := o.addAll(kafkaproto.TopicPartition{}, decided.batch(t), 1); err != nil {
		t.Fatal(err)
	}
	if got := readCommitted(t, o, "", []kafkaproto.Batch{transactional("a", 3)}); got != "a" {
		t.Errorf("the restored topic has %q", got)
	}
	if o.marker(place{"t", 0}, log.ProducerState{ID: 7, Epoch: 3}, nil) != nil {
		t.Error("the restore of a cluster writes a marker, although the coordinator will send one")
	}
}
