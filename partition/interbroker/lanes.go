package interbroker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Each kind of inter-broker request has its own lane (connection), because a response that waits for replication delays every response
// behind it. Follower lanes carry nothing else: a request that waited there for replication would block the very fetch that it waits for.
const (
	VerifyLane          = iota + 8 // the replica consistency check, whose requests read from disk
	HealthLane                     // the health status and the clients of brokers
	LagLane                        // log end offsets, for consumer lag
	SignLane                       // liveness probes, which must not queue
	MarkersLane                    // transaction markers
	TxnVerificationLane            // transaction verification
	SharesLane                     // share group state
	LettersLane                    // dead-letter records of share groups
	LinksLane                      // cluster link coordination
	OffsetsLane                    // ListOffsets of followers
	FetchLane                      // Fetch of followers; the first of 2 * num.replica.fetchers lanes
)

// Requestor returns a kmsg.Requestor that calls Do with a node and a lane.
func (p *Pool) Requestor(node int32, lane int) kmsg.Requestor { return requestor{p, node, lane} }

type requestor struct {
	pool *Pool
	node int32
	lane int
}

// Request implements kmsg.Requestor.
func (r requestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return r.pool.Do(ctx, r.node, r.lane, req)
}
