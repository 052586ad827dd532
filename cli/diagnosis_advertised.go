package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
)

const (
	// advertisedGrace is the pause before unreachable addresses are tried a second time.
	advertisedGrace = time.Second
	// probeStagger delays the probe of each further broker, so that a healthy cluster gets only one.
	probeStagger = 100 * time.Millisecond
)

// checkBrokers returns an error if a bootstrap server responds, but none of the brokers that it lists accepts a connection. That server is
// one of them, so its advertised address is wrong for this machine, and retries cannot succeed. If only some addresses fail, their brokers
// may be restarting. Only the first client of a command is checked.
func (d *Diagnosis) checkBrokers(ctx context.Context, client *kgo.Client) (err error) {
	if d == nil {
		return nil
	}
	d.noBrokers.Store(len(client.DiscoveredBrokers()) == 0)
	if !d.NeedsBrokers {
		return nil
	}
	d.checkOnce.Do(func() {
		if probeBrokers(ctx, client) == nil {
			return
		}
		env.Sleep(ctx, env.System().Clock, advertisedGrace)
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{} // none
		if _, down := firstMetadata(ctx, client, req); down != nil && ctx.Err() == nil {
			return // the whole cluster may be restarting
		}
		if failure := probeBrokers(ctx, client); failure != nil {
			err = fmt.Errorf("the bootstrap server responds, but no address that the cluster advertises is reachable: %w", failure)
		}
	})
	return err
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
