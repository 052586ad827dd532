package shares_test

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// leader delivers offsets 0 to 9 of a partition, and persists its state in a share coordinator.
type leader struct {
	t     *testing.T
	m     *shares.Machine
	epoch int32
	d     *delivery.Delivery
}

var (
	key = shares.Key{Group: "g"}
	now = time.UnixMilli(1_700_000_000_000)
)

func step(m *shares.Machine, input any) (any, error) {
	reply := m.Step(now, 1, input).Replies[0]
	return reply.Value, reply.Err
}

// coordinator returns a share coordinator with a share partition that starts at offset 0.
func coordinator(t *testing.T) *shares.Machine {
	m := shares.New(0, shares.Metadata{
		Options: shares.Options{UpdatesPerSnapshot: 3}, Partitions: func(kafkaproto.TopicID) int32 { return 1 },
	})
	m.Loaded(now)
	if _, err := step(m, shares.Initialize{Key: key}); err != nil {
		t.Fatal(err)
	}
	return m
}

// lead returns a new leader, which resumes from the coordinator's state.
func lead(t *testing.T, m *shares.Machine, epoch int32) *leader {
	state, err := step(m, shares.Read{Key: key, LeaderEpoch: epoch})
	if err != nil {
		t.Fatal(err)
	}
	read := state.(shares.State)
	return &leader{t, m, epoch, delivery.New(delivery.Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute}, &read)}
}

// take acquires all available records for a member, and returns the first offset.
func (l *leader) take(member string) kafkaproto.Offset {
	l.t.Helper()
	from, _ := l.d.Next()
	got, _ := l.d.Take(now, &delivery.Wanted{Member: member, From: from, Batches: []delivery.LogBatch{{First: 0, Last: 9}}, Records: 10, Size: 10}, nil)
	if len(got) == 0 {
		l.t.Fatalf("%s gets nothing from %d on", member, from)
	}
	return got[0].First
}

// acknowledge applies a member's acknowledgement, and returns the write that persists it.
func (l *leader) acknowledge(member string, ackType delivery.AckType, first, last kafkaproto.Offset) shares.Write {
	l.t.Helper()
	if _, err := l.d.Acknowledge(now, member, []delivery.Ack{{First: first, Last: last, Types: []delivery.AckType{ackType}}}); err != nil {
		l.t.Fatal(err)
	}
	change, _ := l.d.TakeWrite()
	return shares.Write{Key: key, Change: change, LeaderEpoch: l.epoch}
}

// store persists a write, and returns the member's result.
func (l *leader) store(w shares.Write) error {
	_, err := step(l.m, w)
	l.d.Written(now, err == nil)
	return err
}

// accept accepts records for a member, and returns its result.
func (l *leader) accept(member string, first, last kafkaproto.Offset) error {
	l.t.Helper()
	return l.store(l.acknowledge(member, delivery.Accept, first, last))
}

func (l *leader) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// A deposed leader continues with stale state. If the coordinator stored its write, its member would see offsets 6 to 9
// as complete. The new leader has delivered them to another member, so its next write would undo that, and a third
// leader would deliver them again.
func TestDeposedLeaderCannotAcknowledge(t *testing.T) {
	m := coordinator(t)
	former := lead(t, m, 1)
	former.take("a")
	second := lead(t, m, 2)
	second.take("b")
	if err := second.accept("b", 0, 4); err != nil {
		t.Fatal(err)
	}
	result := former.accept("a", 0, 9)
	if err := second.accept("b", 5, 5); err != nil {
		t.Fatal(err)
	}
	if from := lead(t, m, 3).take("c"); from != 6 || !errors.Is(result, kafkaproto.ErrFencedLeaderEpoch) {
		t.Errorf("the third leader resumes at %d, and the first one's member got %v", from, result)
	}
}

// A write is stored, but its response is lost. The leader rolls it back, so its next write has a lower start offset
// than the coordinator, which no longer records that offsets 1 to 4 are complete.
func TestLostWriteResponseDoesNotRedeliverAcceptedRecords(t *testing.T) {
	m := coordinator(t)
	l := lead(t, m, 1)
	l.take("a")
	l.must(l.accept("a", 1, 4))
	_, err := step(m, l.acknowledge("a", delivery.Accept, 0, 0))
	l.must(err)
	l.d.Written(now, false)
	l.must(l.accept("a", 7, 8))
	if from := lead(t, m, 2).take("b"); from != 5 {
		t.Errorf("the next leader goes on at %d", from)
	}
	if got, _ := step(m, shares.Summarize{Key: key}); got.(shares.Summary).CompleteCount != 2 {
		t.Errorf("7 and 8 are done behind the start, and the summary is %+v", got)
	}
}

// A write is sent twice, and the first attempt arrives after later writes.
func TestLateWriteDoesNotRedeliverAcceptedRecords(t *testing.T) {
	m := coordinator(t)
	l := lead(t, m, 1)
	l.take("a")
	late := l.acknowledge("a", delivery.Accept, 0, 1)
	l.must(l.store(late))
	l.must(l.accept("a", 2, 5))
	_, err := step(m, late)
	l.must(err)
	if from := lead(t, m, 2).take("b"); from != 6 {
		t.Errorf("the next leader goes on at %d", from)
	}
}

// Records are archived when the lock of their last delivery expires. A late acknowledgement of them succeeds, but only
// after the archival is persisted.
func TestLateAcknowledgementWaitsForArchivalToPersist(t *testing.T) {
	m := coordinator(t)
	l := lead(t, m, 1)
	l.d.SetOptions(delivery.Options{MaxDeliveries: 1, MaxInFlight: 100, LockFor: time.Minute})
	l.take("a")
	l.d.Expire(now.Add(time.Hour))
	l.d.TakeWrite()
	l.d.Written(now, false)
	acks := []delivery.Ack{{First: 0, Last: 9, Types: []delivery.AckType{delivery.Accept}}}
	if write, err := l.d.Acknowledge(now, "a", acks); write == 0 || err != nil {
		t.Fatalf("the member waits for write %d, and gets %v", write, err)
	}
	change, _ := l.d.TakeWrite()
	l.must(l.store(shares.Write{Key: key, Change: change, LeaderEpoch: l.epoch}))
	if write, err := l.d.Acknowledge(now, "a", acks); change.Start != 10 || write != 0 || err != nil {
		t.Errorf("the start %d is stored; the member then waits for write %d, and gets %v", change.Start, write, err)
	}
}
