package shares_test

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares"
	"github.com/streambus/streambus/shares/delivery"
)

// leader delivers the records 0 to 9 of a partition, and has a share coordinator keep its state.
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

func ask(m *shares.Machine, input any) (any, error) {
	reply := m.Step(now, 1, input).Replies[0]
	return reply.Value, reply.Err
}

// lead begins a leadership, which goes on with what the coordinator knows.
func lead(t *testing.T, m *shares.Machine, epoch int32) *leader {
	state, err := ask(m, shares.Read{Key: key, LeaderEpoch: epoch})
	if err != nil {
		t.Fatal(err)
	}
	read := state.(shares.State)
	return &leader{t, m, epoch, delivery.New(delivery.Options{MaxDeliveries: 5, MaxInFlight: 100, LockFor: time.Minute}, &read)}
}

// take gives a member all records that are free, and returns the first.
func (l *leader) take(member string) kafkaproto.Offset {
	l.t.Helper()
	from, _ := l.d.Next()
	got := l.d.Take(now, &delivery.Wanted{Member: member, From: from, Batches: []delivery.LogBatch{{First: 0, Last: 9}}, Records: 10, Size: 10})
	if len(got) == 0 {
		l.t.Fatalf("%s gets nothing from %d on", member, from)
	}
	return got[0].First
}

// accept has a member accept records, and returns what it is told.
func (l *leader) accept(member string, first, last kafkaproto.Offset) error {
	l.t.Helper()
	if _, err := l.d.Acknowledge(now, member, []delivery.Ack{{First: first, Last: last, Types: []delivery.AckType{delivery.Accept}}}); err != nil {
		l.t.Fatal(err)
	}
	change, _ := l.d.TakeWrite()
	_, err := ask(l.m, shares.Write{Key: key, Change: change, LeaderEpoch: l.epoch})
	l.d.Written(now, err == nil)
	return err
}

// A leader that was replaced without hearing of it goes on with what it knew. If the coordinator stored that, its member would be told that 6 to 9 are done.
// The next write of the new leader, which has given them to somebody else, takes that back, and the third leader gives them again.
func TestAMemberOfAFormerLeaderIsNotToldThatItsRecordsAreDone(t *testing.T) {
	m := shares.New(0, shares.Metadata{
		Options: shares.Options{UpdatesPerSnapshot: 3}, Partitions: func(kafkaproto.TopicID) int32 { return 1 },
	})
	m.Loaded(now)
	if _, err := ask(m, shares.Initialize{Key: key}); err != nil {
		t.Fatal(err)
	}
	former := lead(t, m, 1)
	former.take("a")
	second := lead(t, m, 2)
	second.take("b")
	if err := second.accept("b", 0, 4); err != nil {
		t.Fatal(err)
	}
	told := former.accept("a", 0, 9)
	if err := second.accept("b", 5, 5); err != nil {
		t.Fatal(err)
	}
	if from := lead(t, m, 3).take("c"); from != 6 || !errors.Is(told, kafkaproto.ErrFencedLeaderEpoch) {
		t.Errorf("the third leader goes on at %d, and the first one's member was told %v", from, told)
	}
}
