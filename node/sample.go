package node

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/telemetry/history"
	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition/interbroker"
)

// startSampling periodically samples what a request cannot compute on demand: the lag and the diagnosis of the groups that this node
// coordinates, rates, and the metric history. It returns a function that returns the latest lag sample.
func (n *Node) startSampling() func() *lag.Sample {
	if n.lag != nil {
		n.running.Go(func() { n.lag.Run(n.ctx, history.Step, n.recordMetrics) })
		return n.lag.Last
	}
	n.running.Go(func() {
		for env.Sleep(n.ctx, n.o.Env.Clock, history.Step) {
			n.recordMetrics()
		}
	})
	return func() *lag.Sample { return &lag.Sample{} }
}

func (n *Node) recordMetrics() {
	if n.http.admin != nil { // otherwise the history could not be read
		n.metrics.Record()
	}
}

// diagnosisShare divides the memory budget to give the limit for the diagnoses of groups.
const diagnosisShare = 16

func (n *Node) lagSampler() *lag.Sampler {
	return lag.New(lag.Options{
		Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Config: n.o.Config, Image: n.quorum.Image, Partition: n.manager.Partition,
		Coordinator: n.groups.Submit, Shares: n.groups.state.Ask, MemoryBytes: int64(n.settings.budget.memory) / diagnosisShare,
		KeyQueues: n.groups.deliveries.KeyQueues,
		Ask: func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			if req.Key() != int16(kmsg.ListOffsets) { // the other node may first take a sample, which must not queue behind such requests
				return n.peers.Do(ctx, node, interbroker.HealthLane, req)
			}
			return n.peers.Do(ctx, node, interbroker.LagLane, req)
		},
	})
}

// brokerPing returns a function that sends another broker a request without any effect, and waits for the response.
func brokerPing(peers *interbroker.Pool) func(context.Context, int32) error {
	return func(ctx context.Context, node int32) error {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		_, err := peers.Do(ctx, node, interbroker.LagLane, req)
		return err
	}
}
