package operations

import (
	"context"
	"fmt"

	"github.com/streambus/streambus/internal/extension"
)

// ForkTimelineOptions are the request of ForkTimeline.
type ForkTimelineOptions struct {
	// TakeOver also stops the cluster that owns the current timeline from writing and deleting there.
	TakeOver bool `json:"takeOver"`
}

// ForkedTimeline is the result of ForkTimeline.
type ForkedTimeline struct {
	Timeline string `json:"timeline"`
	Parent   string `json:"parent"`
}

// ForkTimeline gives a cluster a new timeline in its object store. It fails unless another cluster owns the current one.
func ForkTimeline(ctx context.Context, t Target, o ForkTimelineOptions) (*ForkedTimeline, error) {
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var forked ForkedTimeline
	// A clone's metadata can still have the addresses of the original's brokers, so only the given one is contacted.
	if err := extension.ForkTimeline.Do(ctx, client.SeedBrokers()[0], o, &forked); err != nil {
		return nil, fmt.Errorf("fork timeline: %w", err)
	}
	return &forked, nil
}
