package partition

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

const byRack = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"

// nearNode2 is the request of a consumer in the rack of node 2.
func nearNode2(offset kafkaproto.Offset) ReadRequest {
	return ReadRequest{
		Offset: offset, MaxBytes: 1 << 20, MinOneBatch: true, ReplicaID: -1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
		AnyReplica: true, Near: func(id int32) bool { return id == 2 },
	}
}

// sentTo returns the node to which a replica redirects that consumer: 0 if it serves the read itself, or -1 after an
// error.
func sentTo(p *Partition, offset kafkaproto.Offset) int32 {
	res := p.Read(nearNode2(offset))
	if res.Read != nil {
		res.Read.Release()
	}
	if res.Err != nil {
		return -1
	}
	return res.Preferred
}

func TestFollowerServesCommittedRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", byRack, "replica.lag.time.max.ms=600000")
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "committed")
		c.equal(id)
		c.net.isolate(3, true)
		c.produceTo(1, id, 1, batch("not committed"))
		follower := c.on(2, id)
		testwait.Until(t, "the follower has both", func() bool { return follower.Status().Written == 2 })
		if to := sentTo(c.on(1, id), 0); to != 2 {
			t.Errorf("the leader names %d", to)
		}
		for offset, want := range [][]byte{c.content(1, id, 1), nil, nil} {
			if got := bytesOf(t, follower.Read(nearNode2(kafkaproto.Offset(offset)))); !bytes.Equal(got, want) {
				t.Errorf("from offset %d: %q", offset, got)
			}
		}
		leadersOnly, laterEpoch := nearNode2(0), nearNode2(0)
		leadersOnly.AnyReplica, laterEpoch.CurrentLeaderEpoch = false, 9
		for want, r := range map[error]ReadRequest{
			kafkaproto.ErrOffsetOutOfRange: nearNode2(3), kafkaproto.ErrNotLeaderOrFollower: leadersOnly, kafkaproto.ErrUnknownLeaderEpoch: laterEpoch,
		} {
			if err := follower.Read(r).Err; !errors.Is(err, want) {
				t.Errorf("%v, want %v", err, want)
			}
		}
	})
}

func TestIsolatedFollowerRedirectsConsumersToLeader(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", byRack)
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "a")
		serves := func() bool { return sentTo(c.on(1, id), 0) == 2 && sentTo(c.on(2, id), 0) == 0 }
		testwait.Until(t, "the follower serves", serves)
		c.net.isolate(2, true) // so it does not learn that it leaves the ISR
		c.mustProduce(id, "b")
		testwait.Until(t, "the leader serves", func() bool { return sentTo(c.on(1, id), 0) == 0 && sentTo(c.on(2, id), 0) == 1 })
		c.net.isolate(2, false)
		testwait.Until(t, "the follower serves again", serves)
	})
}

func TestNoConsumerIsSentToAFollowerWithoutTheSetting(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always")
		id := part(c.topic("t", 1), 0)
		c.mustProduce(id, "a")
		if to := sentTo(c.on(1, id), 0); to != 0 {
			t.Errorf("the leader names %d", to)
		}
	})
}

func TestLeaderServesOffsetsThatFollowerHasTiered(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true", byRack)
		id := part(c.topic("t", 1, tieredBySize...), 0)
		for range 100 {
			c.mustProduce(id, strings.Repeat("x", 1000))
		}
		c.onlyStored(2, id)
		testwait.Until(t, "old records come from the leader, new ones from the follower", func() bool {
			return sentTo(c.on(2, id), 0) == 1 && sentTo(c.on(1, id), 0) == 0 && sentTo(c.on(1, id), 100) == 2
		})
	})
}
