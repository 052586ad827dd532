package objstore

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestStalledRenewalDoesNotBlockRequests(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		var stalled atomic.Bool
		release := make(chan struct{})
		defer close(release)
		cache := newCredentialCache(env.System().Clock, func(context.Context) (time.Time, time.Time, error) {
			if stalled.Load() {
				<-release
			}
			return time.Now(), time.Now().Add(time.Hour), nil
		})
		expectAge := func(want time.Duration) {
			t.Helper()
			if err := cache.await(t.Context()); err != nil || time.Since(cache.current()) != want {
				t.Fatalf("credentials are %v old, want %v: %v", time.Since(cache.current()), want, err)
			}
		}
		expectAge(0)
		stalled.Store(true)
		time.Sleep(45 * time.Minute)
		expectAge(45 * time.Minute)
		time.Sleep(15 * time.Minute)
		if err := cache.await(t.Context()); err == nil || !strings.Contains(err.Error(), "timed out after 10s") {
			t.Fatalf("after the expiry: %v", err)
		}
		stalled.Store(false)
		expectAge(0)
	})
}
