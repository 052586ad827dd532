package groups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

func TestManyEmptyGroupsExpireInSmallSteps(t *testing.T) {
	const count = 12_000
	d := newDriver(Options{OffsetRetention: time.Hour, RetentionCheck: time.Minute})
	for i := range count {
		if err := d.m.Replay(d.next, machine.NoProducer, classic.New(fmt.Sprint("group-", i), nil).Record()); err != nil {
			t.Fatal(err)
		}
	}
	steps, written := 0, 0
	for written < count {
		r := d.step(TimerFired{Key: expireKey})
		if len(r.Records) == 0 || len(r.Records) > maxTombstones {
			t.Fatalf("step %d writes %d records", steps, len(r.Records))
		}
		steps, written = steps+1, written+len(r.Records)
		if wait := r.Timers[len(r.Timers)-1].At.Sub(d.now); (wait < time.Minute) != (written < count) {
			t.Fatalf("%d of %d are gone, and the next step comes in %v", written, count, wait)
		}
	}
	if len(d.m.groups) > 0 {
		t.Errorf("%d groups are left", len(d.m.groups))
	}
}

func TestLongGroupIDsExpireWithinABatch(t *testing.T) {
	const maxBytes = 200_000
	d := newDriver(Options{OffsetRetention: time.Hour, RetentionCheck: time.Minute, MaxBatchBytes: maxBytes})
	for i := range 100 {
		r := classic.New(fmt.Sprint(strings.Repeat("x", 30_000), i), nil).Record()
		if err := d.m.Replay(d.next, machine.NoProducer, r); err != nil {
			t.Fatal(err)
		}
	}
	for len(d.m.groups) > 0 {
		size := 0
		r := d.step(TimerFired{Key: expireKey})
		for _, rec := range r.Records {
			size += len(rec.Key)
		}
		if size == 0 || size > maxBytes {
			t.Fatalf("a step writes %d bytes, %d groups are left", size, len(d.m.groups))
		}
	}
}

// The tombstones for a group's offsets may exceed one batch.
func TestOffsetTombstonesMaySpanBatches(t *testing.T) {
	const topics, each = 3, 2000
	for name, input := range map[string]any{
		"group":  DeleteGroup{Group: "g"},
		"topics": TopicsDeleted{Topics: []string{"topic-0", "topic-1", "topic-2"}},
		"offsets": DeleteOffsets{Group: "g", Topics: []OffsetFetchTopic{{Topic: "topic-0", Partitions: partitions(each)},
			{Topic: "topic-1", Partitions: partitions(each)}, {Topic: "topic-2", Partitions: partitions(each)}}},
	} {
		d := newDriver(Options{MaxMetadataBytes: 10})
		for i := range topics {
			d.step(OffsetCommit{Group: "g", Generation: -1, Retention: -1, Offsets: rowsOf(fmt.Sprintf("topic-%d", i), each)})
		}
		r := d.step(input)
		if len(r.Records) < topics*each || !r.Loose {
			t.Errorf("%s: %d records, which may be parted: %v", name, len(r.Records), r.Loose)
		}
	}
}

// The target assignment of many members may exceed one batch.
func TestLargeTargetAssignmentMaySpanBatches(t *testing.T) {
	const members = 300
	d := newDriver(Options{Consumer: consumer.Options{MaxSize: members}, MaxBatchBytes: 20_000})
	d.step(Metadata{Options: d.m.o, Topics: (&cluster{}).with(func(c *cluster) { c.set("t", 2*members) })})
	for i := range members {
		in := consumer.Heartbeat{Group: "g", MemberID: fmt.Sprint("member-", i), Topics: []string{"t"}, TellsOwned: true, RebalanceTimeout: time.Minute}
		r := d.step(in)
		if _, ok := r.Replies[0].Value.(*consumer.HeartbeatResponse); !ok || r.Loose != (len(r.Records) > 250) {
			t.Fatalf("member %d: %d records, which may be parted: %v, %v", i, len(r.Records), r.Loose, r.Replies[0].Err)
		}
	}
}

func partitions(n int) (ps []kafkaproto.PartitionID) {
	for i := range n {
		ps = append(ps, kafkaproto.PartitionID(i))
	}
	return ps
}

func TestRepeatedOffsetIsDeletedOnce(t *testing.T) {
	d := newDriver(Options{MaxMetadataBytes: 10})
	d.step(OffsetCommit{Group: "g", Generation: -1, Retention: -1, Offsets: rowsOf("topic", 2)})
	r := d.step(DeleteOffsets{Group: "g", Topics: []OffsetFetchTopic{
		{Topic: "topic", Partitions: []kafkaproto.PartitionID{0, 0, 1, 0}}, {Topic: "topic", Partitions: []kafkaproto.PartitionID{1}},
	}})
	if len(r.Records) != 2 || len(r.Replies[0].Value.([]OffsetCommitResult)) != 5 {
		t.Errorf("%d tombstones, %v", len(r.Records), r.Replies)
	}
}

// A static member that rejoins with more metadata than fits into a record is rejected, and the group is unchanged.
func TestOversizedStaticMemberIsRejected(t *testing.T) {
	d := newDriver(Options{MaxBatchBytes: 10_000})
	instance := "i"
	in := classic.JoinGroup{Group: "g", NewMemberID: "m1", InstanceID: &instance, ProtocolType: "consumer", Protocols: []classic.Protocol{{Name: "range"}}, SessionTimeout: time.Minute}
	d.step(in)
	d.now = d.now.Add(time.Second)
	d.step(TimerFired{Key: "join g"})
	d.step(classic.SyncGroup{Group: "g", MemberID: "m1", InstanceID: &instance, Generation: 1, Assignments: []classic.Assignment{{MemberID: "m1", Data: []byte("all")}}})
	in.NewMemberID, in.Protocols = "m2", []classic.Protocol{{Name: "range", Metadata: make([]byte, 20_000)}}
	r := d.step(in)
	if a := r.Replies[0].Value.(classic.JoinGroupResponse); len(r.Records) > 0 || kafkaproto.Code(a.Err) != kafkaproto.ErrUnknownServerError.Num {
		t.Fatalf("%d records, %v", len(r.Records), a.Err)
	}
	if r = d.step(classic.Heartbeat{Group: "g", MemberID: "m1", InstanceID: &instance, Generation: 1}); r.Replies[0].Err != nil {
		t.Errorf("the existing member got %v", r.Replies[0].Err)
	}
	in.NewMemberID, in.Protocols = "m3", []classic.Protocol{{Name: "range"}}
	r = d.step(in)
	if a := r.Replies[0].Value.(classic.JoinGroupResponse); len(r.Records) != 1 || a.Err != nil || a.Generation != 1 {
		t.Errorf("one that fits: %d records, %+v", len(r.Records), a)
	}
}
