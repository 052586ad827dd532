package diskless

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestOnlyASeparateStoreFailsTheFirstUpload(t *testing.T) {
	const shared, separate, unmounted, frozen, down = 1, 2, 3, 4, 5
	for _, test := range []struct {
		peers    []int32
		accepted bool
	}{
		{[]int32{separate}, false},
		{[]int32{down, separate, frozen}, false},
		{[]int32{separate, shared}, true},
		{[]int32{unmounted, frozen, down}, true},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newCluster(t)
			services := map[int32]*Service{
				shared:    c.service(),
				separate:  newCluster(t).service(),
				unmounted: newCluster(t).service(func(o *Options) { o.CheckStore = func(context.Context) error { return errors.New("no marker") } }),
			}
			c.write(c.service(func(o *Options) {
				o.Peers = func() []int32 { return test.peers }
				o.Dial = func(broker int32, _ time.Duration) (net.Conn, error) {
					if broker == down {
						return nil, errors.New("connection refused")
					}
					client, server := net.Pipe()
					if broker != frozen {
						go services[broker].ServeLookup(server)
					}
					return client, nil
				}
			}), 0, 1)
			if accepted := len(c.references) == 1; accepted != test.accepted {
				t.Errorf("peers %v: accepted %t, errors %v", test.peers, accepted, c.errs)
			}
		})
	}
}
