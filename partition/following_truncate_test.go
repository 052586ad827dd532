package partition

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

// uncleanPair is a partition on the nodes 1 and 2 that allows unclean elections.
type uncleanPair struct {
	*testCluster
	id kafkaproto.TopicPartition
}

func newUncleanPair(c *testCluster, configs ...string) uncleanPair {
	configs = append([]string{"unclean.leader.election.enable", "true", "min.insync.replicas", "1"}, configs...)
	return uncleanPair{c, part(c.create("t", [][]int32{{1, 2}}, configs...), 0)}
}

// write appends to the leader's log without verifying the transaction, and waits for the high watermark.
func (u uncleanPair) write(records []byte) {
	state := u.state(u.id)
	p := u.on(state.Leader, u.id)
	_, err := p.log().Append(log.Append{Data: records, Epoch: state.LeaderEpoch, Origin: log.OriginCoordinator, Done: func(error) {}})
	if err != nil {
		u.t.Fatal(err)
	}
	testwait.Until(u.t, "the batch is committed", func() bool { return p.Status().HighWatermark == p.log().Ends().Next })
}

// loseTail takes node 2 down while node 1 runs diverge, elects node 2, and lets node 1 catch up with it.
func (u uncleanPair) loseTail(diverge func()) {
	u.nodes[2].crash(false)
	diverge()
	u.nodes[1].crash(false)
	u.nodes[2].start()
	testwait.Until(u.t, "node 2 leads", func() bool { return u.state(u.id).Leader == 2 })
	u.nodes[1].start()
	u.inSync(u.id, 2)
}

func TestReplicasAgreeOnTransactionsAfterUncleanElection(t *testing.T) {
	for name, configs := range map[string][]string{"local": nil, "tiered": tieredBySize} {
		testwait.Run(t, name, func(t *testing.T) {
			c := startClusterWith(t, objstore.NewMem(env.System().Clock), "always", "remote.log.storage.system.enable=true")
			u := newUncleanPair(c, configs...)
			u.write(build(producer(7, 0, 0, true), "first"))
			for range 100 {
				u.mustProduce(u.id, strings.Repeat("x", 1000))
			}
			u.write(build(producer(7, 0, 1, true), "second"))
			u.loseTail(func() {
				u.write((&Marker{ProducerID: 7, Commit: true}).Batch(testTime))
				if configs != nil {
					u.onlyStored(1, u.id)
				}
				u.nodes[1].close() // a clean stop stores the high watermark, and forgets where the transaction began
				u.nodes[1].start()
			})
			for node := int32(1); node <= 2; node++ {
				if first, _, open := u.on(node, u.id).log().FirstUnstable(); !open || first != 0 {
					t.Errorf("node %d: the first unstable offset is %d (open: %v), want 0", node, first, open)
				}
			}
			u.write((&Marker{ProducerID: 7}).Batch(testTime))
			want := []log.AbortedTxn{{Producer: 7, First: 0, Last: 102, LastStable: 103}}
			for node := int32(1); node <= 2; node++ {
				if got, err := u.on(node, u.id).log().Aborted(0, 103); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("node %d: aborted transactions %v, want %v; error %v", node, got, want, err)
				}
			}
		})
	}
}

func TestUncleanElectionRestoresRecordsThatTheLostTailReplaced(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		u := newUncleanPair(startStableCluster(t, "always"), "cleanup.policy", "compact", "max.compaction.lag.ms", "1")
		u.mustProduce(u.id, "replaced")
		other := kafkaproto.NewBuilder() // without it, truncation would also remove the gap
		other.Append(kafkaproto.Record{Timestamp: testTime, Key: []byte("other"), Value: []byte("kept")})
		records, err := other.Batch()
		if err != nil {
			t.Fatal(err)
		}
		u.write(records)
		u.loseTail(func() {
			u.mustProduce(u.id, "lost")
			u.mustProduce(u.id, "lost too")
			testwait.Until(t, "node 1 compacts", func() bool {
				return u.nodes[1].engine.Clean() == nil && !bytes.Contains(u.content(1, u.id, 4), []byte("replaced"))
			})
		})
		if got := u.content(1, u.id, 2); !bytes.Contains(got, []byte("replaced")) {
			t.Errorf("node 1 has %q", got)
		}
	})
}
