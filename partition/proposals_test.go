package partition

import (
	"context"
	"testing"
)

// A proposal that is refused waits for its turn again. Where each is refused at once, because the manager ends, there must be no next.
func TestProposalsEndWithTheManagersContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	q := &proposals{m: &Manager{ctx: ctx}, waiting: make([]*Partition, 2*maxProposed), running: true}
	if got := q.nextBatch(); len(got) != maxProposed {
		t.Fatalf("took %d", len(got))
	}
	cancel()
	if got := q.nextBatch(); got != nil || q.running || q.waiting != nil {
		t.Errorf("took %d after the end, running %v", len(got), q.running)
	}
}
