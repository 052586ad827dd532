package backup

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

const restoredAt = kafkaproto.Timestamp(1_000_000)

// state is a record of __transaction_state.
type state struct {
	id      string
	pid     int64
	epoch   int16
	version int16
	state   kmsg.TransactionState
	at      kafkaproto.Timestamp
	places  []int32 // of topic t
}

func (s state) batch(t *testing.T) kafkaproto.Batch {
	t.Helper()
	v := kmsg.NewTxnMetadataValue()
	v.Version, v.ProducerID, v.ProducerEpoch, v.State, v.ClientTransactionVersion, v.LastUpdateTimestamp = 1, s.pid, s.epoch, s.state, s.version, int64(s.at)
	v.Topics = []kmsg.TxnMetadataValueTopic{{Topic: "t", Partitions: s.places}}
	k := kmsg.TxnMetadataKey{TransactionalID: s.id}
	bb := kafkaproto.NewBuilder()
	bb.Append(kafkaproto.Record{Key: k.AppendTo(nil), Value: v.AppendTo(nil)})
	b, err := bb.Batch()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestOpenTransactionsGetTheMarkerThatTheirCoordinatorHasDecided(t *testing.T) {
	const (
		ongoing, prepared, aborting = kmsg.TransactionStateOngoing, kmsg.TransactionStatePrepareCommit, kmsg.TransactionStatePrepareAbort
		committed                   = kmsg.TransactionStateCompleteCommit
	)
	late := restoredAt - 1500
	in0, none := []int32{0, 1}, []int32(nil)
	for _, c := range []struct {
		name    string
		records []state
		epoch   int16 // of the records in the partition
		want    string
	}{
		{"nobody knows it", nil, 3, "abort 3"},
		{"it is open", []state{{"a", 7, 3, 2, ongoing, late, in0}}, 3, "none"},
		{"it is open, and this partition is not known to be in it", []state{{"a", 7, 3, 2, ongoing, late, []int32{1}}}, 3, "abort 3"},
		{"its coordinator sends the marker", []state{{"a", 7, 3, 2, ongoing, late, in0}, {"a", 7, 4, 2, prepared, late, in0}}, 3, "none"},
		{"complete, version 2", []state{{"a", 7, 4, 2, prepared, late, in0}, {"a", 7, 4, 2, committed, late, none}}, 3, "commit 4"},
		{"complete, version 1", []state{{"a", 7, 3, 1, aborting, late, in0}, {"a", 7, 3, 1, kmsg.TransactionStateCompleteAbort, late, none}}, 3, "abort 3"},
		{"the next one has begun", []state{{"a", 7, 4, 2, prepared, late, in0}, {"a", 7, 4, 2, committed, late, none}, {"a", 7, 4, 2, ongoing, late, in0}}, 3, "commit 4"},
		{"the next one is decided", []state{{"a", 7, 4, 2, prepared, late, in0}, {"a", 7, 4, 2, committed, late, none}, {"a", 7, 5, 2, aborting, late, in0}}, 3, "commit 4"},
		{"a fenced producer", []state{{"a", 7, 5, 2, kmsg.TransactionStateEmpty, late, none}}, 3, "abort 3"},
	} {
		o := newOutcomes(restoredAt)
		for _, s := range c.records {
			if err := o.addAll(kafkaproto.TopicPartition{}, s.batch(t), 1); err != nil {
				t.Fatal(err)
			}
		}
		got := "none"
		if m := o.marker(place{"t", 0}, log.ProducerState{ID: 7, Epoch: kafkaproto.ProducerEpoch(c.epoch), TxnStart: 5, CoordinatorEpoch: 2}, nil); m != nil {
			kind, _, err := m.ControlType()
			if err != nil {
				t.Fatal(err)
			}
			got = map[kafkaproto.ControlType]string{kafkaproto.ControlAbort: "abort", kafkaproto.ControlCommit: "commit"}[kind]
			got += " " + string(rune('0'+m.ProducerEpoch()))
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// TestMarkersThatNobodyHasDecidedAreTakenBack: a marker that was written in the last two seconds stays only if __transaction_state has its decision.
func TestMarkersThatNobodyHasDecidedAreTakenBack(t *testing.T) {
	o := newOutcomes(restoredAt)
	for _, s := range []state{
		{"a", 7, 4, 2, kmsg.TransactionStatePrepareCommit, restoredAt - 1500, []int32{0}},
		{"b", 8, 3, 1, kmsg.TransactionStatePrepareCommit, restoredAt - 1500, []int32{0}},
	} {
		if err := o.addAll(kafkaproto.TopicPartition{}, s.batch(t), 1); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		pid       kafkaproto.ProducerID
		epoch     kafkaproto.ProducerEpoch
		at, after kafkaproto.Timestamp
		partition int32
		commits   bool
	}{
		{7, 4, restoredAt - 1400, 0, 0, true},
		{7, 5, restoredAt - 1400, 0, 0, false},
		{7, 4, restoredAt - 1400, 0, 1, false},
		{8, 3, restoredAt - 1400, restoredAt - 1600, 0, true},
		{8, 3, restoredAt - 1300, restoredAt - 1400, 0, false}, // the transaction after the one that is decided
		{8, 3, restoredAt - 900, restoredAt - 1500, 0, false},  // the marker before has the timestamp of its decision
		{9, 0, restoredAt - 100, 0, 0, false},
		{9, 0, restoredAt - 3000, 0, 0, true},
	} {
		b := kafkaproto.ControlBatch(kafkaproto.ControlCommit, c.pid, c.epoch, 3, c.at)
		b.SetBaseOffset(11)
		b.SetPartitionLeaderEpoch(4)
		if err := o.correct(place{"t", c.partition}, b, markerTimes{c.after}); err != nil {
			t.Fatal(err)
		}
		kind, coordinator, err := b.ControlType()
		if err != nil || b.CheckCRC() != nil || coordinator != 3 || b.BaseOffset() != 11 || b.PartitionLeaderEpoch() != 4 || b.ProducerEpoch() != c.epoch {
			t.Errorf("%+v: the marker is damaged: %v", c, err)
		}
		if (kind == kafkaproto.ControlCommit) != c.commits {
			t.Errorf("%+v: the marker is of type %d", c, kind)
		}
	}
}

func commit(group string, offset int64) kafkaproto.Record {
	k := kmsg.OffsetCommitKey{Version: 1, Group: group, Topic: "t"}
	v := kmsg.OffsetCommitValue{Version: 3, Offset: offset}
	return kafkaproto.Record{Key: k.AppendTo(nil), Value: v.AppendTo(nil)}
}

func TestGroupsAheadOfTheirDataAreSetBack(t *testing.T) {
	c := newCommits()
	add := func(pid kafkaproto.ProducerID, records ...kafkaproto.Record) {
		bb := kafkaproto.NewBuilder()
		if pid >= 0 {
			bb.ProducerID, bb.Transactional = pid, true
		}
		for _, r := range records {
			bb.Append(r)
		}
		b, err := bb.Batch()
		if err == nil {
			err = c.add(b)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	add(-1, commit("behind", 9), commit("ahead", 11), commit("went back", 12))
	add(-1, commit("went back", 3))
	add(5, commit("committed", 13), commit("behind", 10))
	add(6, commit("aborted", 14))
	for pid, kind := range map[kafkaproto.ProducerID]kafkaproto.ControlType{5: kafkaproto.ControlCommit, 6: kafkaproto.ControlAbort} {
		if err := c.add(kafkaproto.ControlBatch(kind, pid, 0, 0, 0)); err != nil {
			t.Fatal(err)
		}
	}
	add(7, commit("open", 15))
	records, err := c.ahead(func(place) (kafkaproto.Offset, bool) { return 10, true })
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range records {
		var k kmsg.OffsetCommitKey
		var v kmsg.OffsetCommitValue
		if err := k.ReadFrom(r.Key); err != nil {
			t.Fatal(err)
		}
		if err := v.ReadFrom(r.Value); err != nil || v.Offset != 10 {
			t.Errorf("%s is set to %d: %v", k.Group, v.Offset, err)
		}
		got = append(got, k.Group)
	}
	if len(got) != 2 || got[0] != "ahead" || got[1] != "committed" {
		t.Errorf("set back are %q, want ahead and committed", got)
	}
}

// With version 1 of transactions, a decision with a later timestamp than the last marker would count for the open transaction.
func TestDecisionFromAClockThatWasAheadDoesNotCommitOpenTransaction(t *testing.T) {
	const ahead, corrected = restoredAt + 3_600_000, restoredAt - 120_000
	o := newOutcomes(restoredAt)
	for _, s := range []state{
		{"a", 7, 3, 1, kmsg.TransactionStatePrepareCommit, ahead, []int32{0}},
		{"a", 7, 3, 1, kmsg.TransactionStateCompleteCommit, ahead + 1, nil},
		{"a", 7, 3, 1, kmsg.TransactionStatePrepareCommit, corrected, []int32{0}},
		{"a", 7, 3, 1, kmsg.TransactionStateCompleteCommit, corrected + 2, nil},
		{"a", 7, 3, 1, kmsg.TransactionStateOngoing, restoredAt - 2000, []int32{0}},
	} {
		if err := o.addAll(kafkaproto.TopicPartition{}, s.batch(t), 1); err != nil {
			t.Fatal(err)
		}
	}
	if d := o.decision(place{"t", 0}, 7, 3, markerTimes{corrected + 1}); d != nil {
		t.Errorf("the open transaction has the decision %+v", d)
	}
}

// With version 1 of transactions, only time tells a producer's transactions apart. Here the marker of the earlier one is tiered.
func TestEarlierDecisionDoesNotCommitOpenTransaction(t *testing.T) {
	o := newOutcomes(restoredAt)
	for _, s := range []kmsg.TransactionState{kmsg.TransactionStatePrepareCommit, kmsg.TransactionStateCompleteCommit, kmsg.TransactionStateOngoing} {
		if err := o.addAll(kafkaproto.TopicPartition{}, state{"a", 7, 3, 1, s, restoredAt - 9000, []int32{0}}.batch(t), 1); err != nil {
			t.Fatal(err)
		}
	}
	l := &restoredLog{history: &history{topic: "t", begin: 5}}
	for upTo, wantMarker := range map[kafkaproto.Timestamp]bool{restoredAt: false, restoredAt - 10_000: true} {
		if m := o.marker(l.place(), log.ProducerState{ID: 7, Epoch: 3, TxnStart: 5}, l.lastMarkers(o, 7, upTo)); (m != nil) != wantMarker {
			t.Errorf("a log that ends at time %d gets a marker: %v", upTo, m != nil)
		}
	}
}
