// Package persister routes requests to local or remote share coordinators. Its only state is the requests in flight.
//
// Partition leaders use it to persist delivery state (Ask), package shard for messages of group coordinators (Deliver), and package broker for
// requests from other nodes (Serve).
//
// Read persister.go for routing and retries, wire.go for the inter-broker requests, then courier.go.
package persister

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/shares"
)

// A question is repeated while no coordinator can answer it.
const (
	timeout      = 10 * time.Second // in all
	answerTime   = 6 * time.Second  // a coordinator waits up to 5 s for its replicas
	firstBackoff = 5 * time.Millisecond
	lastBackoff  = 500 * time.Millisecond
)

// Persister is a shard.Courier. Its fields must be set before the first call.
type Persister struct {
	Clock  env.Clock
	NodeID int32
	// Image is the newest metadata that this node knows.
	Image func() *controller.Image
	// Peers asks other nodes; a peer.Pool.
	Peers interface {
		Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
	}
	// Shares are the share coordinators on this node; a shard.Host.
	Shares interface {
		Submit(partition int32, input any, done func(value any, err error))
	}
	Partitions *partition.Manager
	// Retrying is called before a failed request is retried. It may be nil.
	Retrying func(operation string, err error, attrs ...any)
}

// coordinatorOf finds who keeps the state of a partition: a node, and the partition of __share_group_state.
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

// Ask has a share coordinator answer an input of package shares. While there is no coordinator, or it does not answer, the question is repeated for some time.
// That does no harm, as all inputs can be repeated. done is called once, from any goroutine, perhaps before Ask returns. It must neither block nor ask anything.
func (p *Persister) Ask(k shares.Key, input any, done func(value any, err error)) {
	q := &question{p: p, key: k, input: input, done: done, until: p.Clock.Now().Add(timeout)}
	q.ask()
}

type question struct {
	p       *Persister
	key     shares.Key
	input   any
	done    func(any, error)
	until   time.Time
	retries int
}

func (q *question) ask() {
	node, shard, err := q.p.coordinatorOf(q.key)
	switch {
	case err != nil:
		q.answered(nil, err)
	case node == q.p.NodeID:
		q.p.Shares.Submit(shard, q.input, q.answered)
	default:
		go func() { q.answered(q.p.askNode(node, q.key, q.input)) }()
	}
}

func (q *question) answered(value any, err error) {
	if !again(err) || !q.p.Clock.Now().Before(q.until) {
		q.done(value, err)
		return
	}
	if report := q.p.Retrying; report != nil {
		report("share_state", err, "key", q.key.String())
	}
	wait := backoff.Delay(firstBackoff, lastBackoff, q.retries)
	q.retries++
	q.p.Clock.AfterFunc(wait, q.ask) // q belongs to the timer from here on
}

func again(err error) bool {
	return errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) || errors.Is(err, kafkaproto.ErrNotCoordinator) || errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress)
}

// askNode asks another node, and waits for the answer.
func (p *Persister) askNode(node int32, k shares.Key, input any) (any, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer p.Clock.AfterFunc(answerTime, cancel).Stop()
	resp, err := p.Peers.Do(ctx, node, peer.SharesLane, request(k, input))
	if err != nil {
		return nil, kafkaproto.ErrCoordinatorNotAvailable.With("the share coordinator is unreachable: %w", err)
	}
	return answerIn(resp)
}
