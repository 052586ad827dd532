package partition

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/peer"
)

// Peers carries requests to other nodes. Lanes are separate connections: requests of one lane are answered in order.
type Peers interface {
	// Fetch sends a Fetch request to a node, and calls then once with the answer, from any goroutine, possibly before Fetch returns. The
	// records of the answer are valid until Release is called. The receiver must call Release if there is no error.
	Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest, then func(Fetched))
	// Do sends any other request, and waits for the answer.
	Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
}

// Fetched is the result of a Fetch.
type Fetched struct {
	Response *kmsg.FetchResponse
	Release  func()
	Err      error
}

// Quorum sends commands to the active controller, whichever node that is. The Manager calls it on goroutines of its own, never within
// Apply.
type Quorum interface {
	Submit(ctx context.Context, c controller.Command) (any, error)
}

// The lanes of Peers that followers use: OffsetsLane for ListOffsets, and twice num.replica.fetchers lanes from FetchLane on for Fetch.
const (
	OffsetsLane = peer.OffsetsLane
	FetchLane   = peer.FetchLane
)

// PeersOf returns Peers that use a pool of connections.
func PeersOf(p *peer.Pool) Peers { return pooled{p} }

type pooled struct{ *peer.Pool }

func (p pooled) Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest, then func(Fetched)) {
	p.FetchThen(ctx, node, lane, req, func(resp *kmsg.FetchResponse, frame *peer.Frame, err error) {
		if err != nil {
			then(Fetched{Err: err})
			return
		}
		then(Fetched{Response: resp, Release: frame.Release})
	})
}

// replicaSettings are the broker's settings of replication.
type replicaSettings struct {
	lag           time.Duration // replica.lag.time.max.ms
	lanes         int           // num.replica.fetchers
	partitionSize int32         // replica.fetch.max.bytes
	responseSize  int32         // replica.fetch.response.max.bytes
	minBytes      int32         // replica.fetch.min.bytes
	wait          time.Duration // replica.fetch.wait.max.ms
	backoff       time.Duration // replica.fetch.backoff.ms
	offersReads   bool          // replica.selector.class
}

func readReplicaSettings(c *config.Config) replicaSettings {
	return replicaSettings{
		lag:           c.Duration("replica.lag.time.max.ms"),
		lanes:         max(int(c.Int("num.replica.fetchers")), 1),
		partitionSize: int32(c.Int("replica.fetch.max.bytes")),
		responseSize:  int32(c.Int("replica.fetch.response.max.bytes")),
		minBytes:      int32(c.Int("replica.fetch.min.bytes")),
		wait:          c.Duration("replica.fetch.wait.max.ms"),
		backoff:       c.Duration("replica.fetch.backoff.ms"),
		offersReads:   config.ReadsByRack(c),
	}
}
