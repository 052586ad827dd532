package node

import (
	"context"
	"time"

	"github.com/streambus/streambus/internal/env"
)

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, clock env.Clock, d time.Duration) bool {
	t := clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-ctx.Done():
		return false
	}
}
