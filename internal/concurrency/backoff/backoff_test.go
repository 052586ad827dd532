package backoff

import (
	"math"
	"testing"
	"time"
)

func TestDelay(t *testing.T) {
	for _, c := range []struct {
		first, limit time.Duration
		retries      int
		want         time.Duration
	}{
		{10, 100, -1, 10},
		{10, 100, 0, 10},
		{10, 100, 3, 80},
		{10, 100, 4, 100},
		{10, 81, 3, 80},
		{10, 79, 3, 79},
		{200, 100, 0, 100},
		{0, 100, 70, 0},
		{24 * time.Hour, math.MaxInt64, 20, math.MaxInt64},
		{1, time.Minute, math.MaxInt, time.Minute},
	} {
		if got := Delay(c.first, c.limit, c.retries); got != c.want {
			t.Errorf("Delay(%d, %d, %d) = %d, want %d", c.first, c.limit, c.retries, got, c.want)
		}
	}
}

func TestJitterCoversTheUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for random := range uint64(1000) {
		d := Jitter(100, math.MaxUint64-random)
		if d < 50 || d > 100 {
			t.Fatalf("Jitter(100) = %d, want 50 to 100", d)
		}
		seen[d] = true
	}
	if len(seen) != 51 {
		t.Errorf("%d different delays, want 51", len(seen))
	}
	if d := Jitter(-2, 7); d != 0 {
		t.Errorf("Jitter(-2) = %d, want 0", d)
	}
}
