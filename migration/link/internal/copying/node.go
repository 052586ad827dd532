package copying

import (
	"context"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition"
)

// Node is the broker on which a copier runs.
type Node struct {
	ID         int32
	Clock      env.Clock
	Config     *config.Config
	Quorum     interface{ Image() *controller.Image }
	Partitions *partition.Manager
}

// Wait sleeps for d, or until wake is signalled. It returns false if ctx has ended.
func (n Node) Wait(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := n.Clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Signal ends a Wait.
func Signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// Retry calls try until it succeeds or the timeout expires, and returns its last error.
func (n Node) Retry(ctx context.Context, timeout time.Duration, try func() error) error {
	deadline := n.Clock.Now().Add(timeout)
	for retries := 0; ; retries++ {
		delay := backoff.Delay(2*time.Millisecond, 50*time.Millisecond, retries)
		if err := try(); err == nil || n.Clock.Now().After(deadline) || !env.Sleep(ctx, n.Clock, delay) {
			return err
		}
	}
}

// TopicConfig returns the effective config of a topic in this cluster.
func (n Node) TopicConfig(image *controller.Image, topic, name string) string {
	value, set := image.Config(controller.TopicConfig, topic)[name]
	if !set {
		value, _ = n.Config.TopicDefault(name)
	}
	return value
}

// Limit parses a config for which a negative or missing value means no limit.
func Limit(text string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil || n < 0 {
		return math.MaxInt64
	}
	return n
}
