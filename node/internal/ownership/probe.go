package ownership

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

var errRunning = errors.New("its cluster is still running; stop all nodes of the original cluster first, and never take over a table in a drill")

// WarehouseProbe finds out whether the cluster of another timeline is running, by a challenge of its token in the Iceberg warehouse. It never
// replaces that token, so a cluster that only has stopped can start again. It is safe for concurrent use.
type WarehouseProbe struct {
	Env   env.Env
	Store *objstore.Store // unguarded

	timedOut sync.Map // the storedToken whose challenge has timed out, by timeline root
}

// CheckStopped returns nil if the owner of a timeline has shut down, or does not respond within challengeTimeout. While that challenge has
// no response, later calls do not wait again.
func (p *WarehouseProbe) CheckStopped(ctx context.Context, root string) error {
	object := warehousePrefix + tokenPrefix + root
	first, err := readToken(ctx, p.Store, object)
	if err != nil || first.Released {
		return err
	}
	if known, ok := p.timedOut.Load(root); ok && known == first {
		return nil
	}
	if first.exists() && first.Challenge == "" { // a running owner replaces a missing token by itself
		challenged := first
		challenged.Challenge = fmt.Sprintf("%016x", p.Env.Rand.Uint64())
		if err := writeToken(ctx, p.Store, object, challenged); err != nil {
			return err
		}
	}
	deadline := p.Env.Clock.Now().Add(challengeTimeout)
	for {
		expired := !p.Env.Clock.Now().Before(deadline)
		stored, err := readToken(ctx, p.Store, object)
		switch {
		case err != nil || stored.Released:
			return err
		case stored.ID != first.ID, stored.exists() && stored.Challenge == "":
			return errRunning
		case expired:
			p.timedOut.Store(root, stored)
			return nil
		}
		if !env.Sleep(ctx, p.Env.Clock, retryInterval) {
			return context.Cause(ctx)
		}
	}
}
