package groups

import (
	"testing"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
)

// Replaying arbitrary records neither panics nor takes long, and leaves a working machine.
func FuzzReplay(f *testing.F) {
	for _, k := range kafkaRecords(f) {
		if !k.marker {
			f.Add(k.r.Key, k.r.Value, k.p.ID)
		}
	}
	f.Fuzz(func(t *testing.T, key, value []byte, producer int64) {
		m := New(Options{Classic: classic.Options{MaxSize: 2}, Consumer: consumer.Options{MaxSize: 3}, OffsetRetention: time.Hour, RetentionCheck: time.Minute, MaxMetadataBytes: 10})
		p := machine.Producer{ID: producer}
		if err := m.Replay(0, p, machine.Record{Key: key, Value: value}); err != nil {
			return
		}
		m.ReplayMarker(1, p, true)
		m.Loaded(scriptStart)
		in := classic.JoinGroup{NewMemberID: "m", ProtocolType: "consumer", Protocols: []classic.Protocol{{Name: "range"}}}
		for id, g := range m.groups {
			if c, ok := g.kind.(*consumer.Group); ok {
				useConsumers(m, id, c)
				continue
			}
			if k, ok := g.kind.(*streams.Group); ok {
				useStreams(m, id, k)
				continue
			}
			for _, mb := range m.classicGroup(id).Describe().Members {
				m.Step(scriptStart, 1, classic.Heartbeat{Group: id, MemberID: mb.MemberID, Generation: recordOf(g).Generation})
			}
			in.Group = id
			m.Step(scriptStart, 2, in)
			m.Step(scriptStart.Add(time.Hour), 0, TimerFired{Key: "join " + id})
			m.Step(scriptStart, 3, classic.DescribeGroup{Group: id})
			m.Step(scriptStart, 4, OffsetFetch{Group: id, All: true})
		}
		m.Step(scriptStart.Add(time.Hour), 0, TimerFired{Key: expireKey})
	})
}

func useConsumers(m *Machine, id string, c *consumer.Group) {
	in := consumer.Heartbeat{Group: id, MemberID: "m", RebalanceTimeout: time.Second, Topics: []string{"t"}, TellsOwned: true}
	m.Step(scriptStart, 1, in)
	for _, mb := range c.Describe().Members {
		in.MemberID, in.Epoch, in.InstanceID = mb.MemberID, mb.Epoch, mb.InstanceID
		m.Step(scriptStart, 2, in)
		m.Step(scriptStart, 3, OffsetCommit{Group: id, MemberID: mb.MemberID, Generation: mb.Epoch - 1, KnowsEpochs: true, Offsets: rowsOf("t", 1)})
	}
	m.Step(scriptStart.Add(time.Hour), 0, TimerFired{Key: "search " + id})
	m.Step(scriptStart, 4, consumer.DescribeGroup{Group: id})
	m.Step(scriptStart, 5, DeleteGroup{Group: id})
}

func useStreams(m *Machine, id string, k *streams.Group) {
	in := streams.Heartbeat{Group: id, MemberID: "m", RebalanceTimeout: time.Second, Topology: parseTopology(0, "0 from=t to=r\n1 through=r")}
	m.Step(scriptStart, 1, in)
	in.Topology = nil
	for _, mb := range k.Describe().Members {
		in.MemberID, in.Epoch, in.InstanceID = mb.MemberID, mb.Epoch, mb.InstanceID
		m.Step(scriptStart, 2, in)
		m.Step(scriptStart, 3, OffsetCommit{Group: id, MemberID: mb.MemberID, Generation: mb.Epoch - 1, KnowsEpochs: true, Offsets: rowsOf("t", 1)})
	}
	m.Step(scriptStart, 4, streams.DescribeGroup{Group: id})
	m.Step(scriptStart, 5, DeleteGroup{Group: id})
}
