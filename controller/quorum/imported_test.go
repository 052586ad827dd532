package quorum

import (
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestImportBootstrapsFromNewestKafkaMetadata(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ends := []KafkaEnd{{Epoch: 3, Offset: 100}, {Epoch: 3, Offset: 99}, {Epoch: 2, Offset: 500}}
		for newest := range ends { // Raft may elect any of them
			nodes, list := newListedThree(t)
			for i, end := range ends {
				n := nodes[(newest+i)%len(nodes)]
				image, _, err := controller.NewImage().Replay([]controller.Event{
					&controller.ClusterCreated{ClusterID: "kafka"}, &controller.ProducerIDsAllocated{Next: end.Offset},
				})
				if err != nil {
					t.Fatal(err)
				}
				o := n.options(n.l)
				n.configure(&o, list)
				o.ClusterID, o.Restored, o.Imported = "kafka", image, &end
				n.startWith(t.Context(), o)
			}
			for _, n := range nodes {
				if got := n.up().Image().NextProducerID(); got != 100 {
					t.Errorf("node %d has the metadata that ends at %d", n.id, got)
				}
			}
		}
	})
}
