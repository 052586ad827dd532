// Package persister routes requests to local or remote share coordinators (Kafka: DefaultStatePersister). Its only
// state is the requests in flight.
//
// Partition leaders use it to persist delivery state (Ask), package coordinator for the messages of group coordinators
// (Deliver), and package broker for requests from other nodes (Serve).
//
// Read persister.go for routing and retries, wire.go for the inter-broker requests, then deliver.go.
package persister

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// Timeouts and backoffs for requests, which are retried while their coordinator is unavailable.
const (
	timeout        = 10 * time.Second // across all attempts
	requestTimeout = 6 * time.Second  // per remote attempt; a coordinator waits up to 5 s for replication
	initialBackoff = 5 * time.Millisecond
	maxBackoff     = 500 * time.Millisecond
)

// Persister is the client of share coordinators, and implements coordinator.Courier. Its fields must be set before the first
// call.
type Persister struct {
	Clock  env.Clock
	NodeID int32
	// Image returns this node's latest metadata image.
	Image func() *controller.Image
	// Peers sends requests to other nodes. It is a interbroker.Pool.
	Peers interface {
		Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
	}
	// Shares runs the share coordinators on this node. It is a coordinator.Host.
	Shares interface {
		Submit(partition int32, input any, done func(value any, err error))
	}
	Partitions *partition.Manager
	// Retrying is called before a failed request is retried. It may be nil.
	Retrying func(operation string, err error, attrs ...any)
}

// coordinatorOf returns the coordinator of a share partition: its node, and its partition of __share_group_state.
func (p *Persister) coordinatorOf(k shares.Key) (node, shard int32, err error) {
	topic, ok := p.Image().Topic(kafkaproto.ShareGroupsTopic)
	if !ok {
		return 0, 0, kafkaproto.ErrCoordinatorNotAvailable
	}
	shard = kafkaproto.CoordinatorPartition(k.String(), int32(len(topic.Partitions)))
	if node = topic.Partitions[shard].Leader; node == controller.NoLeader {
		return 0, 0, kafkaproto.ErrCoordinatorNotAvailable
	}
	return node, shard, nil
}

// Ask sends a request, which is an input of package shares, to the share coordinator of k. While the coordinator is
// unavailable or does not respond, the request is retried until a timeout. That is safe because all inputs are
// idempotent.
//
// done is called once, from any goroutine, possibly before Ask returns. It must neither block nor send another request.
func (p *Persister) Ask(k shares.Key, input any, done func(value any, err error)) {
	c := &call{p: p, key: k, input: input, done: done, deadline: p.Clock.Now().Add(timeout)}
	c.send()
}

// call is a request in progress, with its retry state.
type call struct {
	p        *Persister
	key      shares.Key
	input    any
	done     func(any, error)
	deadline time.Time
	retries  int
}

func (c *call) send() {
	node, shard, err := c.p.coordinatorOf(c.key)
	switch {
	case err != nil:
		c.handleResult(nil, err)
	case node == c.p.NodeID:
		c.p.Shares.Submit(shard, c.input, c.handleResult)
	default:
		go func() { c.handleResult(c.p.sendRemote(node, c.key, c.input)) }()
	}
}

func (c *call) handleResult(value any, err error) {
	if !isRetriable(err) || !c.p.Clock.Now().Before(c.deadline) {
		c.done(value, err)
		return
	}
	if report := c.p.Retrying; report != nil {
		report("share_state", err, "key", c.key.String())
	}
	wait := backoff.Delay(initialBackoff, maxBackoff, c.retries)
	c.retries++
	c.p.Clock.AfterFunc(wait, c.send) // the timer owns c from here on
}

func isRetriable(err error) bool {
	return errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) || errors.Is(err, kafkaproto.ErrNotCoordinator) || errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress)
}

// sendRemote sends a request to another node, and waits for the response.
func (p *Persister) sendRemote(node int32, k shares.Key, input any) (any, error) {
	var err error
	switch in := input.(type) {
	case shares.Initialize:
		in.IfUnchangedSince, err = p.positionAt(node, k)
		input = in
	case shares.Delete:
		in.IfUnchangedSince, err = p.positionAt(node, k)
		input = in
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer p.Clock.AfterFunc(requestTimeout, cancel).Stop()
	resp, err := p.Peers.Do(ctx, node, interbroker.SharesLane, request(k, input))
	if err != nil {
		return nil, kafkaproto.ErrCoordinatorNotAvailable.With("the share coordinator is unreachable: %w", err)
	}
	return resultOf(resp)
}

// positionAt returns the position on which a request to another node is conditional (condition.go).
func (p *Persister) positionAt(node int32, k shares.Key) (kafkaproto.Offset, error) {
	value, err := p.sendRemote(node, k, shares.Summarize{Key: k})
	summary, _ := value.(shares.Summary)
	return summary.Position, err
}
