package ratelimit

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

const (
	ms  = time.Millisecond
	sec = time.Second
)

var start = time.Unix(1_700_000_000, 0)

func TestCost(t *testing.T) {
	for _, c := range []struct {
		n, perSecond int64
		want         time.Duration
	}{
		{500, 1000, 500 * ms},
		{1, 3, 333_333_333},
		{1, math.MaxInt32, 0},
		{0, 1000, 0},
		{-1, 1000, 0},
		{1000, 0, 0},
		{1000, -1, 0},
		{math.MaxInt64, math.MaxInt64, 0},
		{1 << 50, 1 << 40, 1024 * sec},   // n * time.Second exceeds 64 bits
		{10_000_000_000, 1, maxDuration}, // the result exceeds 63 bits
		{math.MaxInt64, 1, maxDuration},  // the result exceeds 64 bits
	} {
		if got := Cost(c.n, c.perSecond); got != c.want {
			t.Errorf("Cost(%d, %d) = %v, want %v", c.n, c.perSecond, got, c.want)
		}
	}
}

func TestTake(t *testing.T) {
	type request struct {
		at           time.Duration
		n, perSecond int64
		delay        time.Duration
	}
	for _, c := range []struct {
		name     string
		burst    time.Duration
		requests []request
	}{
		{"the burst passes at once", sec, []request{{0, 600, 1000, 0}, {0, 400, 1000, 0}, {0, 1, 1000, ms}}},
		{"a request may exceed the burst", sec, []request{{0, 3000, 1000, 2 * sec}, {sec, 500, 1000, 1500 * ms}}},
		{"credit ends at the burst", sec, []request{{0, 1, 1000, 0}, {time.Hour, 1500, 1000, 500 * ms}}},
		{"no burst", 0, []request{{0, 100, 1000, 100 * ms}, {sec, 100, 1000, 100 * ms}}},
		{"a new rate keeps the debt", 0, []request{{0, 1000, 1000, sec}, {0, 1000, 10_000, 1100 * ms}}},
		{"unlimited rates leave the debt alone", 0, []request{
			{0, 1000, 1000, sec}, {0, 1000, 0, 0}, {0, 1000, -1, 0}, {0, 1000, math.MaxInt64, 0}, {0, 0, 1000, sec},
		}},
		{"an earlier time adds no credit", 0, []request{{sec, 1000, 1000, sec}, {0, 1000, 1000, 3 * sec}, {sec, 0, 1000, 2 * sec}}},
		{"debt saturates", sec, []request{{0, math.MaxInt64, 1, maxDuration - sec}, {0, math.MaxInt64, 1, maxDuration}, {sec, 0, 1, maxDuration - sec}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l Limiter
			for i, r := range c.requests {
				if got := l.Take(start.Add(r.at), r.n, r.perSecond, c.burst); got != r.delay {
					t.Fatalf("request %d is delayed by %v, want %v", i, got, r.delay)
				}
			}
		})
	}
}

func TestDebtTurnsIntoCredit(t *testing.T) {
	var l Limiter
	if got := l.Debt(start); got >= 0 {
		t.Errorf("the zero value has a debt of %v", got)
	}
	l.Take(start, 2000, 1000, 0)
	for at, want := range map[time.Duration]time.Duration{0: 2 * sec, 2 * sec: 0, 3 * sec: -sec} {
		if got := l.Debt(start.Add(at)); got != want {
			t.Errorf("debt after %v is %v, want %v", at, got, want)
		}
	}
}

// forSeeds calls check with random rates and bursts, and a generator of requests that range from tiny to several bursts.
func forSeeds(check func(seed uint64, r *rand.Rand, rate int64, burst time.Duration, size func() int64)) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		rate := 1 + r.Int64N(1<<r.IntN(34))
		burst := []time.Duration{0, 5 * ms, 500 * ms, sec, 10 * sec}[r.IntN(5)]
		check(seed, r, rate, burst, func() int64 { return r.Int64N(2 + 30*rate>>r.IntN(16)) })
	}
}

// Two independent models in floating point bound the delays: a token bucket, and a virtual clock, which also covers changes of the rate.
// Rounding may cost a nanosecond or two for each request.
func TestDelaysMatchReferenceModels(t *testing.T) {
	forSeeds(func(seed uint64, r *rand.Rand, rate int64, burst time.Duration, size func() int64) {
		var fixed, changing Limiter
		var clock time.Time
		capacity := float64(rate) * burst.Seconds()
		tokens := capacity
		now := start
		for i := range 300 {
			idle := time.Duration(r.Int64N(int64(30*sec) >> r.IntN(8)))
			now = now.Add(idle)
			n := size()
			compare := func(model string, got, want time.Duration) {
				if (got - max(want, 0)).Abs() > time.Duration(2*(i+1)) {
					t.Fatalf("seed %d, request %d: delay %v, but %v in the %s", seed, i, got, want, model)
				}
			}

			tokens = min(tokens+float64(rate)*idle.Seconds(), capacity) - float64(n)
			compare("token bucket", fixed.Take(now, n, rate, burst), time.Duration(-tokens/float64(rate)*1e9))

			newRate := 1 + rate/4 + r.Int64N(4*rate)
			if earliest := now.Add(-burst); clock.Before(earliest) {
				clock = earliest
			}
			clock = clock.Add(time.Duration(float64(n) / float64(newRate) * 1e9))
			compare("virtual clock", changing.Take(now, n, newRate, burst), clock.Sub(now))
		}
	})
}

// A caller that always has work, and waits as told, gets the rate plus one burst: no more, and no less.
func TestBusyCallerGetsTheRate(t *testing.T) {
	forSeeds(func(seed uint64, _ *rand.Rand, rate int64, burst time.Duration, size func() int64) {
		var l Limiter
		var total int64
		var elapsed time.Duration
		for i := range 300 {
			n := size()
			total += n
			elapsed += l.Take(start.Add(elapsed), n, rate, burst)
			want := max(time.Duration(float64(total)/float64(rate)*1e9)-burst, 0)
			if (elapsed - want).Abs() > time.Duration(2*(i+1)) {
				t.Fatalf("seed %d: %d units at %d per second took %v, want %v", seed, total, rate, elapsed, want)
			}
		}
	})
}
