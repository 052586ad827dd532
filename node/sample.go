package node

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/telemetry/history"
	"github.com/streambus/streambus/telemetry/lag"
)

// startSampling periodically samples the metrics that a scrape cannot compute on demand: the lag of the groups that
// this node coordinates, rates, and the metric history. It returns a function that returns the latest lag sample.
// Without an admin listener the samples could not be read, so none are taken.
func (n *Node) startSampling() func() *lag.Sample {
	sample, last := func(context.Context) {}, func() *lag.Sample { return &lag.Sample{} }
	if n.settings.broker {
		// Metrics need every group that can be sampled, whereas a health check reports a coordinator's failure.
		s := n.lagSampler(func(o *lag.Options) { o.Coordinator = n.groups.Submit })
		sample, last = s.Take, s.Last
	}
	if n.http.admin == nil {
		return last
	}
	n.running.Go(func() {
		timer := n.o.Env.Clock.NewTimer(history.Step)
		defer timer.Stop()
		for {
			select {
			case <-n.ctx.Done():
				return
			case <-timer.C():
			}
			sample(n.ctx)
			n.metrics.Record()
			timer.Reset(history.Step)
		}
	})
	return last
}

func (n *Node) lagSampler(options ...func(*lag.Options)) *lag.Sampler {
	o := lag.Options{
		Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Image: n.quorum.Image, Groups: n.groups.Each, Partition: n.manager.Partition,
		Ask: func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			return n.peers.Do(ctx, node, peer.LagLane, req)
		},
	}
	for _, set := range options {
		set(&o)
	}
	return lag.New(o)
}

// brokerPing returns a function that sends another broker a request without any effect, and waits for the response.
func brokerPing(peers *peer.Pool) func(context.Context, int32) error {
	return func(ctx context.Context, node int32) error {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		_, err := peers.Do(ctx, node, peer.LagLane, req)
		return err
	}
}
