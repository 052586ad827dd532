package partition

import (
	"context"
	"testing"
)

// A rejected proposal is queued again. When the manager is closing, every proposal is rejected immediately, so the
// retries must stop.
func TestProposalsEndWithTheManagersContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	q := &proposalSender{m: &Manager{ctx: ctx}, waiting: make([]*Partition, 2*maxProposed), running: true}
	if got := q.nextBatch(); len(got) != maxProposed {
		t.Fatalf("took %d", len(got))
	}
	cancel()
	if got := q.nextBatch(); got != nil || q.running || q.waiting != nil {
		t.Errorf("took %d after the end, running %v", len(got), q.running)
	}
}
