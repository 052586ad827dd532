package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	// advertisedGrace is how long a command may run without a connection to any broker before their addresses are probed.
	advertisedGrace = time.Second
	// probeStagger delays the probe of each further broker, so that a healthy cluster gets only one.
	probeStagger = 100 * time.Millisecond
)

const noAddressText = "the bootstrap server responds, but no address that the cluster advertises is reachable"

// watchBrokers checks the advertised addresses in the background, until the client is closed. A command may close its first client early, so each is watched.
func (d *Diagnosis) watchBrokers(client *kgo.Client) {
	if d == nil {
		return
	}
	d.noBrokers.Store(len(client.DiscoveredBrokers()) == 0)
	if d.NeedsBrokers {
		go d.checkBrokers(client.Context(), client)
	}
}

// checkBrokers warns if a bootstrap server responds, but none of the brokers that it lists accepts a connection. That server is one of them,
// so its advertised address is probably wrong for this machine. The command keeps retrying, because a DNS name, a proxy or a Kubernetes
// Service can start to work after its broker. If only some addresses fail, their brokers may be restarting.
func (d *Diagnosis) checkBrokers(ctx context.Context, client *kgo.Client) {
	env.Sleep(ctx, env.System().Clock, advertisedGrace)
	reached := slices.ContainsFunc(d.connections.snapshot(), func(e endpoint) bool { return e.broker >= 0 && e.connected })
	if reached || ctx.Err() != nil {
		return
	}
	failure := probeBrokers(ctx, client)
	if failure == nil {
		return
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // none
	if _, down := firstMetadata(ctx, client, req); down != nil {
		return // the whole cluster may be restarting
	}
	d.noAddress.Store(true)
	d.warn(noAddressText, d.Explain(fmt.Errorf("%s: %w", noAddressText, failure))+"; retrying")
}

// probeBrokers returns nil as soon as any known broker accepts a connection, whatever it does then.
func probeBrokers(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	brokers := client.DiscoveredBrokers()
	results := make(chan error, len(brokers))
	for i, broker := range brokers {
		go func() {
			env.Sleep(ctx, env.System().Clock, time.Duration(i)*probeStagger)
			_, err := broker.Request(ctx, kmsg.NewPtrApiVersionsRequest())
			results <- err
		}()
	}
	var first error
	for range brokers {
		err := <-results
		dial, ok := errors.AsType[*net.OpError](err)
		if ctx.Err() == nil && (!ok || dial.Op != "dial") {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}
