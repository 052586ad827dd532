package sim

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/coordinator/shares/persister"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// The brokers' side of share groups, as packages node and broker have it. Only a part of the seeds have a share group.

// sharing is what a process has for share groups.
type sharing struct {
	state      *persister.Persister
	deliveries *leader.Leader
	shares     *coordinator.Host // share coordinators
	sessions   map[string]int    // by member: the number of the connection
}

const (
	// shareLock is how long a member may keep a record.
	shareLock = 2 * time.Second
	// shareLimit is how often a record is delivered at most. It is so high that few records get there.
	shareLimit = 20
)

// shareState is the partition of __share_group_state that keeps what the group has done with a partition.
func (s *Sim) shareState(id kafkaproto.TopicPartition) kafkaproto.TopicPartition {
	key := shares.Key{Group: shareGroup, Topic: id.Topic, Partition: int32(id.Partition)}
	shard := kafkaproto.CoordinatorPartition(key.String(), int32(s.plan.shareShards))
	return kafkaproto.TopicPartition{Topic: s.shared, Partition: kafkaproto.PartitionID(shard)}
}

func (p *plan) shareOptions() share.Options {
	return share.Options{
		Times:   share.Times{SessionTimeout: consumerSession, HeartbeatInterval: memberBeat, AssignmentInterval: p.assignmentInterval},
		MaxSize: 100, InitializeRetry: time.Second,
	}
}

// openShares makes all but the coordinators of groups, which need the persister. The partition manager must be there.
func (l *process) openShares(e env.Env) {
	l.sessions = map[string]int{}
	l.state = &persister.Persister{Clock: l.clock, NodeID: l.n.id, Image: l.newest, Peers: peers{l}, Partitions: l.manager}
	o := leader.Options{Options: delivery.Options{MaxDeliveries: shareLimit, MaxInFlight: 200, LockFor: shareLock, Renew: true}, Begin: leader.Begin{Earliest: true}}
	l.deliveries = &leader.Leader{Clock: e.Clock, State: l.state, Options: func(string) leader.Options { return o }}
	l.shares = coordinator.NewHost(coordinator.Options{
		Env: e, NodeID: l.n.id, Topic: kafkaproto.ShareGroupsTopic, Partitions: l.manager, Lease: l.leaseEnd,
		New: func(partition int32, _ kafkaproto.LeaderEpoch) coordinator.Machine {
			return shares.New(partition, shareMetadata(l.newest()))
		},
		Timer: func(key string) any { return shares.TimerFired{Key: key} }, Writes: shares.Writes, Courier: l.state,
	})
	l.state.Shares = l.shares
}

// shareMetadata has share coordinators write snapshots, and delete what is before, every few seconds.
func shareMetadata(img *controller.Image) shares.Metadata {
	return shares.Metadata{
		Options: shares.Options{UpdatesPerSnapshot: 5, SnapshotInterval: 5 * time.Second, PruneInterval: 3 * time.Second},
		Partitions: func(id kafkaproto.TopicID) int32 {
			if t, ok := img.TopicByID(id); ok {
				return int32(len(t.Partitions))
			}
			return 0
		},
	}
}

func (l *process) applyToShares(c committed) {
	l.shares.Publish(shareMetadata(c.image))
	l.shares.Apply(c.image, c.changes)
	l.deliveries.Apply()
}

// serveShareState serves another node's request to a share coordinator.
func (l *process) serveShareState(req kmsg.Request, reply func(any)) {
	go l.state.Serve(req, func(resp kmsg.Response) { reply(resp) })
}

// session reports whether a request arrived over a member's latest connection. The first request over a new connection
// begins a session.
func (l *process) session(group, member string, conn int) bool {
	old, ok := l.sessions[member]
	if !ok {
		l.deliveries.Join(group)
	}
	l.sessions[member] = max(old, conn)
	return conn >= old
}

// hungUp ends the session of a connection that was closed.
func (l *process) hungUp(group, member string, conn int) {
	if now, ok := l.sessions[member]; ok && now == conn {
		delete(l.sessions, member)
		go l.deliveries.Leave(group, member)
	}
}

// delivered is the response to a member's share fetch.
type delivered struct {
	err     error
	taken   []delivery.Taken
	records []byte
}

// takeShared gives a member records of a partition, if there are any.
func (l *process) takeShared(k shares.Key, member string, reply func(any)) {
	id := kafkaproto.TopicPartition{Topic: k.Topic, Partition: kafkaproto.PartitionID(k.Partition)}
	p, err := l.manager.Partition(id)
	if err != nil {
		reply(delivered{err: err})
		return
	}
	go func() {
		epoch, _ := p.Epoch()
		o := l.deliveries.Options(k.Group)
		got, err := l.deliveries.Take(k, p, &o, &leader.Wanted{Member: member, MaxBytes: 16 << 10, OneBatch: true, Records: 50, Exact: true, Size: 50})
		out := delivered{err: err, taken: got.Taken}
		if err == nil && len(got.Taken) > 0 {
			out.records, out.err = readShared(got)
			at := l.s.now()
			l.s.later(0, "records are delivered", func() {
				l.s.check.queue.given(epoch, id, member, got.Taken, at)
				if fault := l.s.armed.atShared; fault != nil {
					fault(l, id)
				}
			})
		}
		reply(out)
	}()
}

// readShared copies the records, and releases the read.
func readShared(got leader.Got) (out []byte, err error) {
	defer got.Read.Release()
	for _, span := range got.Spans {
		part := make([]byte, span.Len)
		if _, err := span.File.ReadAt(part, span.Pos); err != nil {
			return nil, err
		}
		out = append(out, part...)
	}
	return out, nil
}

// acknowledgeShared serves a member's acknowledgements. Its response has the leader epoch in which they took effect.
func (l *process) acknowledgeShared(k shares.Key, member string, acks []delivery.Ack, reply func(any)) {
	p, err := l.manager.Partition(kafkaproto.TopicPartition{Topic: k.Topic, Partition: kafkaproto.PartitionID(k.Partition)})
	if err != nil {
		reply(callResult{err: err})
		return
	}
	l.s.after(0, &event{owner: l.n, process: l, what: "acknowledge", do: func() { // later, if the process was just paused
		go l.deliveries.Acknowledge(k, member, acks, func(err error) {
			epoch, _ := p.Epoch()
			reply(callResult{epoch, err})
		})
	}})
}
