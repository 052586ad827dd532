package link

import (
	"math"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/gapcheck"
)

func TestGapLeaseExpiry(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	now := time.UnixMilli(1000 * hour)
	since := now.Add(-time.Hour)
	for name, c := range map[string]struct {
		lease     gapLease
		retention int64
		want      bool
	}{
		"within the retention": {gapLease{since, 24 * hour, gapcheck.NoHorizon}, 24 * hour, true},
		"unlimited retention":  {gapLease{since, math.MaxInt64, gapcheck.NoHorizon}, math.MaxInt64, true},
		"new leader":           {gapLease{}, math.MaxInt64, false},
		"lagging":              {gapLease{since, 2 * hour, gapcheck.NoHorizon}, 2 * hour, false},
		"retention lowered":    {gapLease{since, 24 * hour, gapcheck.NoHorizon}, hour, false},
		"retention raised":     {gapLease{since, hour, gapcheck.NoHorizon}, 24 * hour, false},
		"tombstone is due":     {gapLease{since, 24 * hour, kafkaproto.Timestamp(now.UnixMilli() + 1000)}, 24 * hour, false},
	} {
		if got := c.lease.covers(now, c.retention); got != c.want {
			t.Errorf("%s: covers is %v", name, got)
		}
	}
}
