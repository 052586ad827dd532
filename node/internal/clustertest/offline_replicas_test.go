package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// dirOutage is a cluster in which the directory "other" of broker 2 has failed while that broker was the last in-sync
// replica of a partition. Brokers 3 and 4 are stopped, and have the first one and the first two of its records.
type dirOutage struct {
	t       *testing.T
	first   *Node // the controller
	brokers map[int32]*Node
	disks   map[int32]env.FS
	mem     *env.MemFS // under the faults of broker 2
	id      kafkaproto.PartitionID
}

func newDirOutage(t *testing.T, minISR int) *dirOutage {
	o := &dirOutage{t: t, brokers: map[int32]*Node{}, mem: env.NewMem()}
	o.first = startNode(t, env.NewMem(), "node.id=1", "admin.listener=127.0.0.1:0")
	faults := env.NewFaultFS(o.mem)
	o.disks = map[int32]env.FS{2: faults, 3: env.NewMem(), 4: env.NewMem()}
	o.start(2, twoDirs)
	o.start(3)
	o.start(4)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "orders", NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: text(fmt.Sprint(minISR))}},
	}}
	for i := range int32(4) {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: i, Replicas: []int32{2, 3, 4}}
		create.Topics[0].ReplicaAssignment = append(create.Topics[0].ReplicaAssignment, assignment)
	}
	if resp, err := create.RequestWith(t.Context(), client(t, o.first)); err != nil || resp.Topics[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	testwait.Until(t, "the replicas", func() bool { return len(o.brokers[2].Partitions.Partitions()) == 4 })
	if leader(t, o.brokers[2], "orders", 1).Dir().Path == "other" {
		o.id = 1
	}
	o.produce("record-one")
	stopNode(t, o.brokers[3])
	o.produce("record-two")
	stopNode(t, o.brokers[4])
	if minISR == 1 {
		o.produce("record-three")
		for range 2 { // later writes to the directory, so that corruption of these records cannot pass for a torn write
			if err := deliverTo(t, o.first, "orders", o.id+2, "neighbour"); err != nil {
				t.Fatal(err)
			}
		}
	}
	failOther(faults)
	c := client(t, o.first, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Second))
	if c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: int32(o.id)}).FirstErr() == nil {
		t.Fatal("a record was acknowledged whose sync failed")
	}
	o.awaitLeader(controller.NoLeader)
	return o
}

func (o *dirOutage) start(id int32, settings ...string) {
	own := []string{fmt.Sprint("node.id=", id), "process.roles=broker", "controller.quorum.bootstrap.servers=" + clusterAddr(o.t, o.first)}
	o.brokers[id] = startNode(o.t, o.disks[id], append(own, settings...)...)
}

// restart restarts broker 2 on a working disk, after an optional change to its files.
func (o *dirOutage) restart(change func(env.FS) error, settings ...string) {
	o.t.Helper()
	stopNode(o.t, o.brokers[2])
	o.mem = o.mem.CrashClone(vfs.CrashCloneCfg{})
	o.disks[2] = o.mem
	if change != nil {
		if err := change(o.mem); err != nil {
			o.t.Fatal(err)
		}
	}
	o.start(2, settings...)
}

func (o *dirOutage) produce(value string) {
	o.t.Helper()
	if err := deliverTo(o.t, o.first, "orders", o.id, value); err != nil {
		o.t.Fatal(err)
	}
}

func (o *dirOutage) state() *controller.Partition {
	topic, _ := o.first.Quorum().Image().Topic("orders")
	return topic.Partitions[o.id]
}

func (o *dirOutage) awaitLeader(id int32) {
	o.t.Helper()
	testwait.Until(o.t, fmt.Sprint("leader ", id), func() bool { return o.state().Leader == id })
}

// staysOffline checks that no broker leads, even briefly, since the given leader epoch began.
func (o *dirOutage) staysOffline(epoch kafkaproto.LeaderEpoch) {
	o.t.Helper()
	time.Sleep(15 * time.Second)
	if p := o.state(); p.Leader != controller.NoLeader || p.LeaderEpoch != epoch {
		o.t.Fatalf("the partition is %+v, want no leader since epoch %d", p, epoch)
	}
}

func (o *dirOutage) electUnclean() {
	o.t.Helper()
	options := operations.ElectLeadersOptions{Partitions: []operations.PartitionSelection{{Topic: "orders"}}, Type: "unclean"}
	if _, err := operations.ElectLeaders(o.t.Context(), target(o.t, o.first), options); err != nil {
		o.t.Fatal(err)
	}
}

// recovers waits until the broker leads, and all replicas are in sync. The partition must have the given records.
func (o *dirOutage) recovers(id int32, want ...string) {
	o.t.Helper()
	o.awaitLeader(id)
	testwait.Until(o.t, "all replicas in sync", func() bool { return len(o.state().ISR) == 3 })
	o.produce("later")
	got := values(o.t, leader(o.t, o.brokers[o.state().Leader], "orders", o.id))
	for i, value := range slices.Concat(want, []string{"later"}) {
		if got[kafkaproto.Offset(i)] != value {
			o.t.Fatalf("the partition has %v, want %v", got, want)
		}
	}
}

func replaceOther(fs env.FS) error {
	return errors.Join(fs.Rename("other", "away"), newDisk(fs, "other"))
}

func TestLastInSyncReplicaIsInAFailedLogDir(t *testing.T) {
	t.Parallel()
	const accept = "unsafe.accept.corruption=true"
	// The operator applies the property while the followers are down.
	acceptLoss := func(o *dirOutage, dirs string) {
		epoch := o.state().LeaderEpoch
		o.restart(replaceOther, dirs, accept)
		o.staysOffline(epoch)
		o.start(3)
		o.start(4)
		onCallAt(o.t, o.first).finds("partition_offline keep their records with an unclean election")
		o.electUnclean()
		o.recovers(4, "record-one", "record-two")
	}
	returns := func(o *dirOutage, change func(env.FS) error) {
		o.restart(change, twoDirs)
		o.awaitLeader(2)
		o.start(3)
		o.start(4)
		o.recovers(2, "record-one", "record-two", "record-three")
	}
	for name, remedy := range map[string]func(*dirOutage){
		"unclean election": func(o *dirOutage) {
			epoch := o.state().LeaderEpoch
			o.start(3)
			o.start(4)
			o.staysOffline(epoch)
			onCallAt(o.t, o.first).finds("partition_offline broker 2 cannot serve it: its log directory has failed")
			o.electUnclean()
			o.restart(nil, twoDirs)
			o.recovers(4, "record-one", "record-two")
		},
		"repaired": func(o *dirOutage) { returns(o, nil) },
		"replaced, then found again": func(o *dirOutage) {
			o.restart(replaceOther, twoDirs, accept)
			returns(o, func(fs env.FS) error { return errors.Join(fs.RemoveAll("other"), fs.Rename("away", "other")) })
		},
		"unreadable, then repaired": func(o *dirOutage) {
			epoch := o.state().LeaderEpoch
			o.restart(func(fs env.FS) error { return fs.Rename("other/wal", "wal") }, twoDirs)
			o.staysOffline(epoch)
			returns(o, func(fs env.FS) error { return errors.Join(fs.RemoveAll("other/wal"), fs.Rename("wal", "other/wal")) })
		},
		"replaced":              func(o *dirOutage) { acceptLoss(o, twoDirs) },
		"removed from log.dirs": func(o *dirOutage) { acceptLoss(o, "log.dirs=data") },
		"corrupt": func(o *dirOutage) {
			epoch := o.state().LeaderEpoch
			o.restart(func(fs env.FS) error {
				zeroWAL(o.t, fs, "other", "record-two", "record-three")
				return nil
			}, twoDirs)
			o.staysOffline(epoch)
			o.restart(nil, twoDirs, accept)
			o.staysOffline(epoch)
			o.start(3)
			o.start(4)
			o.recovers(4, "record-one", "record-two")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) { remedy(newDirOutage(t, 1)) })
		})
	}
}

func TestEligibleReplicaReplacesALeaderInAFailedLogDir(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		o := newDirOutage(t, 2)
		o.restart(replaceOther, twoDirs)
		o.start(3)
		o.start(4)
		o.recovers(4, "record-one", "record-two")
	})
}
