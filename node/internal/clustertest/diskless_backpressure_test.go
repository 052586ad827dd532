package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// stallUploads fills the upload queue of a node until the test ends. WAL objects complete in order, so a callback that
// blocks has the effect of a store that hangs.
func stallUploads(t *testing.T, n *Node) {
	batch := oneRecordEach(1, string(make([]byte, 1<<20)), 0).Topics[0].Partitions[0].Records
	go func() {
		for t.Context().Err() == nil {
			n.Diskless.Add(t.Context(), batch, 0, func([]byte, error) { <-t.Context().Done() })
		}
	}()
	time.Sleep(time.Second)
}

// wideProduce makes a small request that needs handler memory, because it names many partitions. Only the first exists.
func wideProduce(topic string) *kmsg.ProduceRequest {
	partitions := make([]int32, 1000)
	for i := range partitions {
		partitions[i] = int32(i)
	}
	req := oneRecordEach(1, "", partitions...)
	req.Topics[0].Topic = topic
	return req
}

func TestDisklessStallLeavesHandlerMemoryToOrdinaryTopics(t *testing.T) {
	for _, test := range []struct{ gateway, established bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		bubble.Run(t, fmt.Sprintf("%+v", test), func(t *testing.T) {
			z := startZones(t, nil, "node.memory.bytes=134217728")
			_, err := z.nodes[1].Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
				Name: "ordinary", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{2}}},
			}}})
			z.check(err)
			dial := z.dialLeader
			if test.gateway {
				dial = func() gatewayConn { return z.dial(2) }
			}
			producers := make([]gatewayConn, 24)
			for i := range producers {
				producers[i] = dial()
				if test.established || i == 0 {
					testwait.NoError(t, func() error { return produceCode(producers[i], oneRecordEach(1, "", 0)) })
				}
			}
			stallUploads(t, z.nodes[2])
			for _, c := range producers {
				c.send(wideProduce("orders"))
			}
			time.Sleep(2 * time.Second)
			z.check(produceCode(dial(), wideProduce("ordinary")))
		})
	}
}
