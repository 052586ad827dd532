package node

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/telemetry/history"
	"github.com/streambus/streambus/telemetry/lag"
)

// startSampling takes samples of what a scrape could not ask for, until the node ends: how far the groups that it coordinates are behind, rates, and the
// history. It returns where the newest lag is. Without an admin listener nobody could read it, so nothing is sampled.
func (n *Node) startSampling() func() *lag.Sample {
	take, last := func(context.Context) {}, func() *lag.Sample { return &lag.Sample{} }
	if n.settings.broker {
		s := n.lagSampler()
		take, last = s.Take, s.Last
	}
	if n.http.admin == nil {
		return last
	}
	n.running.Go(func() {
		timer := n.o.Env.Clock.NewTimer(history.Step)
		defer timer.Stop()
		for {
			select {
			case <-n.ending.Done():
				return
			case <-timer.C():
			}
			take(n.ending)
			n.metrics.Record()
			timer.Reset(history.Step)
		}
	})
	return last
}

func (n *Node) lagSampler() *lag.Sampler {
	return lag.New(lag.Options{
		Clock: n.o.Env.Clock, NodeID: n.settings.nodeID, Image: n.quorum.Image, Groups: n.groups.Each, Partition: n.manager.Partition,
		Ask: func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			return n.peers.Do(ctx, node, peer.LagLane, req)
		},
	})
}
