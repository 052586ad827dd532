package quorum

import (
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// staleDNS is a network on which dials of one address time out, as when a cached DNS answer names a deleted pod.
type staleDNS struct {
	env.Net
	address *atomic.Pointer[string]
}

func (s staleDNS) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	if stale := s.address.Load(); stale != nil && *stale == address {
		time.Sleep(timeout)
		return nil, &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
	}
	return s.Net.Dial(network, address, timeout)
}

func TestReplacedPodWaitsUntilItsNameResolves(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		lostVolume bool
		staleFor   time.Duration
	}{
		"same volume":                      {false, 2 * silentAfter},
		"lost volume":                      {true, silentAfter / 2},
		"lost volume, after it is evicted": {true, 2 * silentAfter},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			var stale atomic.Pointer[string]
			nodes, quorums := openThreeWith(t, func(o *Options) { o.Env.Net = staleDNS{o.Env.Net, &stale} })
			leader, old := ready(t, leaderOf(t, quorums)), ready(t, followerOf(t, quorums))
			stale.Store(&old.options.Advertise)
			_ = old.Close()
			n := nodes[old.options.NodeID-1]
			if test.lostVolume {
				n.fs = env.NewMem()
				previous := n.change
				n.change = func(o *Options) {
					previous(o)
					o.DirectoryID[2] = 99
				}
			}
			back := n.reopen(old)
			time.Sleep(test.staleFor)
			stale.Store(nil)
			resolved := time.Now()
			ready(t, back)
			// One dial is still in flight. Raft's own backoff would add up to 10 seconds of virtual time.
			if waited := time.Since(resolved); waited > 2*dialTimeout {
				t.Errorf("ready %v after its name resolved", waited)
			}
			testwait.Until(t, "the node votes", func() bool {
				s, _ := leader.findMember(back.id)
				return len(votersOf(leader.servers())) == 3 && s.ID == back.id
			})
		})
	}
}
