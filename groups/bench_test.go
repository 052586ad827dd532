package groups

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/machine"
)

func stableGroup(t testing.TB) *driver {
	t.Helper()
	d := newDriver(Options{MaxMetadataBytes: 100})
	d.step(classic.JoinGroup{Group: "g", NewMemberID: "m", ProtocolType: "consumer", SessionTimeout: 45 * time.Second,
		Protocols: []classic.Protocol{{Name: "range", Metadata: subscription([]string{"t"}, "")}}})
	d.step(TimerFired{Key: "join g"})
	d.step(classic.SyncGroup{Group: "g", MemberID: "m", Generation: 1, Assignments: []classic.Assignment{{MemberID: "m", Data: []byte("all")}}})
	if d.m.groups["g"].kind.State() != "Stable" {
		t.Fatal("the group is not stable")
	}
	return d
}

func TestCommonStepsAllocateLittle(t *testing.T) {
	d := stableGroup(t)
	var in any = classic.Heartbeat{Group: "g", MemberID: "m", Generation: 1}
	if n := testing.AllocsPerRun(1000, func() { d.step(in) }); n > 0.1 {
		t.Errorf("a heartbeat allocates %.2f times", n)
	}
	in = OffsetCommit{Group: "g", MemberID: "m", Generation: 1, Retention: -1, Offsets: rowsOf("t", 3)}
	if n := testing.AllocsPerRun(1000, func() { d.step(in) }); n > 5 {
		t.Errorf("a commit of three offsets allocates %.2f times", n)
	}
}

// consumersOf returns a driver with a stable consumer group of the given size, in which each member has 10 partitions.
func consumersOf(t testing.TB, members int) *driver {
	t.Helper()
	d := newDriver(Options{Consumer: consumer.Options{MaxSize: members + 1}})
	d.step(Metadata{Options: d.m.o, Topics: (&cluster{}).with(func(c *cluster) { c.set("t", 10*members) })})
	in := consumer.Heartbeat{Group: "g", Topics: []string{"t"}, TellsOwned: true, RebalanceTimeout: time.Minute}
	for i := range members {
		in.MemberID = fmt.Sprint("m", i)
		d.step(in)
	}
	for range 3 {
		for _, mb := range d.m.groups["g"].kind.(*consumer.Group).Describe().Members {
			d.step(consumer.Heartbeat{Group: "g", MemberID: mb.MemberID, Epoch: mb.Epoch, TellsOwned: true, RebalanceTimeout: -1})
		}
	}
	if state := d.m.groups["g"].kind.State(); state != "Stable" {
		t.Fatalf("the group is %s", state)
	}
	return d
}

func TestSteadyHeartbeatDoesNotWriteOrAllocate(t *testing.T) {
	d := consumersOf(t, 3)
	mb := d.m.groups["g"].kind.(*consumer.Group).Describe().Members[1]
	var in any = consumer.Heartbeat{Group: "g", MemberID: mb.MemberID, Epoch: mb.Epoch, RebalanceTimeout: -1}
	if r := d.step(in); len(r.Records) > 0 || len(r.Timers) > 0 || r.Replies[0].Err != nil {
		t.Fatalf("%+v", r)
	}
	if n := testing.AllocsPerRun(1000, func() { d.step(in) }); n > 0.1 {
		t.Errorf("it allocates %.2f times", n)
	}
}

func BenchmarkOneMoreConsumerOfAThousand(b *testing.B) {
	d := consumersOf(b, 1000)
	join := consumer.Heartbeat{Group: "g", MemberID: "one more", Topics: []string{"t"}, TellsOwned: true, RebalanceTimeout: time.Minute}
	b.ReportAllocs()
	for b.Loop() {
		d.step(join)
		d.step(consumer.Heartbeat{Group: "g", MemberID: "one more", Epoch: -1})
	}
}

func BenchmarkHeartbeat(b *testing.B) {
	d := stableGroup(b)
	var in any = classic.Heartbeat{Group: "g", MemberID: "m", Generation: 1}
	b.ReportAllocs()
	for b.Loop() {
		d.m.Step(d.now, 1, in)
	}
}

func BenchmarkCommit(b *testing.B) {
	d := stableGroup(b)
	var in any = OffsetCommit{Group: "g", MemberID: "m", Generation: 1, Retention: -1, Offsets: rowsOf("t", 1)}
	b.ReportAllocs()
	for b.Loop() {
		d.step(in)
	}
}

func BenchmarkReplayOfOffsets(b *testing.B) {
	m := New(Options{})
	c := committedOffset{offset: 1, commitTime: 1, expireTime: -1}
	r, _ := appendOffset(nil, "group", "topic", 7, &c)
	b.ReportAllocs()
	for b.Loop() {
		if err := m.Replay(1, machine.NoProducer, r); err != nil {
			b.Fatal(err)
		}
	}
}
