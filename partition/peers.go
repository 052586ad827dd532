package partition

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/partition/interbroker"
)

// Peers sends requests to other nodes. Each lane is a separate connection (package interbroker), on which responses arrive in
// request order.
type Peers interface {
	// Fetch sends a Fetch request to a node, and calls callback once with the result, from any goroutine and possibly
	// before Fetch returns. Unless there is an error, the receiver must call Release. The records of the response are
	// valid until then.
	Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest, callback func(Fetched))
	// Do sends any other request, and waits for the response.
	Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error)
}

// Fetched is the result of a Fetch.
type Fetched struct {
	Response *kmsg.FetchResponse
	Release  func()
	Err      error
}

// Quorum sends commands to the active controller. The Manager calls it from its own goroutines, never within Apply.
type Quorum interface {
	Submit(ctx context.Context, c controller.Command) (any, error)
}

// The lanes of Peers that followers use. ListOffsets uses OffsetsLane. Each fetcher has its own lane, so Fetch uses
// twice num.replica.fetchers lanes, starting at FetchLane.
const (
	OffsetsLane = interbroker.OffsetsLane
	FetchLane   = interbroker.FetchLane
)

// PeersOf returns an implementation of Peers that uses a connection pool.
func PeersOf(p *interbroker.Pool) Peers { return pooled{p} }

type pooled struct{ *interbroker.Pool }

func (p pooled) Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest, callback func(Fetched)) {
	p.FetchThen(ctx, node, lane, req, func(resp *kmsg.FetchResponse, frame *interbroker.Frame, err error) {
		if err != nil {
			callback(Fetched{Err: err})
			return
		}
		callback(Fetched{Response: resp, Release: frame.Release})
	})
}

// replicaSettings holds the broker's replication settings.
type replicaSettings struct {
	lag             time.Duration // replica.lag.time.max.ms
	partitionSize   int32         // replica.fetch.max.bytes
	responseSize    int32         // replica.fetch.response.max.bytes
	minBytes        int32         // replica.fetch.min.bytes
	wait            time.Duration // replica.fetch.wait.max.ms
	backoff         time.Duration // replica.fetch.backoff.ms
	servesConsumers bool          // replica.selector.class
	// defersFetches enables fetchDeferral. A follower that serves consumers needs a waiting fetch for each high watermark.
	defersFetches bool
	marksIdle     bool        // see marksIdleFetches
	cpuBusy       func() bool // Options.CPUBusy
}

func readReplicaSettings(c *config.Config, cpuBusy func() bool) replicaSettings {
	return replicaSettings{
		lag:             c.Duration("replica.lag.time.max.ms"),
		partitionSize:   int32(c.Int("replica.fetch.max.bytes")),
		responseSize:    int32(c.Int("replica.fetch.response.max.bytes")),
		minBytes:        int32(c.Int("replica.fetch.min.bytes")),
		wait:            c.Duration("replica.fetch.wait.max.ms"),
		backoff:         c.Duration("replica.fetch.backoff.ms"),
		servesConsumers: config.ReadsByRack(c),
		defersFetches:   c.Bool("log.flush.pacing.enable") && !config.ReadsByRack(c),
		marksIdle:       marksIdleFetches(c),
		cpuBusy:         cpuBusy,
	}
}
