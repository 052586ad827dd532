package main

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/test/bench/internal/paced"
)

// observed has an observation each second: '.' for an idle one, 'p' for a backlog, and '+' for progress.
func observed(script string) (o observations) {
	var bytes float64
	for i, c := range script {
		if c == '+' {
			bytes += 1e6
		}
		bytes += 1000 // of the steady producer
		at := time.Unix(int64(i), 0)
		o = append(o, observation{at, at, bytes, c == 'p'})
	}
	return o
}

func TestWindowCoversOnlyTheWork(t *testing.T) {
	for script, want := range map[string][]int64{
		"..........":    nil, // never ran
		"pppppppppp":    nil, // a backlog alone proves nothing
		"...+++":        nil, // still running
		"...+++.":       nil, // may continue
		"...+++..":      {2, 5},
		"...+..":        {2, 4}, // extended to the shortest duration
		"..pp+..":       {1, 4},
		"...++++++":     {2, 8}, // cut at the longest duration
		"pppppppppppp+": {0, 12},
	} {
		got := observed(script).complete(2*time.Second, 6*time.Second)
		if (got == nil) != (want == nil) || got != nil && (got[0].to.Unix() != want[0] || got[len(got)-1].to.Unix() != want[1]) {
			t.Errorf("%s: got %v, want %v", script, got, want)
		}
	}
}

func TestLatenciesExcludeRequestsOutsideTheWindow(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	window := observations{{from: at(1), to: at(3)}, {from: at(5), to: at(7)}, {from: at(9), to: at(11)}}
	var samples []paced.Sample
	for second, millis := range map[int64]time.Duration{0: 99, 2: 99, 4: 1, 6: 99, 8: 2, 10: 99, 12: 99} {
		samples = append(samples, paced.Sample{Due: at(second), Latency: millis * time.Millisecond})
	}
	if v, err := window.latencies(samples); err != nil || v[p999] != 2 {
		t.Errorf("got %v, %v", v, err)
	}
	if _, err := window.latencies(nil); err == nil {
		t.Error("a window without requests was accepted")
	}
}

func TestInterferenceVerdicts(t *testing.T) {
	for want, v := range map[string]values{
		"yes":                 {p99: 9, p99Ratio: 2, bareSync: 1},
		"**no**: 5 ms":        {p99: 5, p99Ratio: 2, bareSync: 0.5},
		"**no**: ratio":       {p99: 4, p99Ratio: 2.1, bareSync: 0.5},
		"**no**: ratio, 5 ms": {p99: 9, p99Ratio: 3, bareSync: 0.5},
	} {
		var table strings.Builder
		reportInterference(&table, []outcome{{pairs: [][columns]values{{ours: v}}}})
		if !strings.Contains(table.String(), "| 1 | "+want+" |") {
			t.Errorf("no %q in\n%s", want, &table)
		}
	}
}

func TestTrendDistinguishesGrowthFromOscillation(t *testing.T) {
	for name, tc := range map[string]struct {
		sample func(i int) int
		grows  bool
	}{
		"linear":       {func(i int) int { return 10 * i }, true},
		"late":         {func(i int) int { return max(100*(i-70), 0) }, true},
		"plateau":      {func(i int) int { return min(100*i, 2000) }, false},
		"sawtooth":     {func(i int) int { return 100 * (i % 7) }, false},
		"almost empty": {func(i int) int { return i / 80 * 20 }, false},
	} {
		var samples []float64
		for i := range 90 {
			samples = append(samples, float64(tc.sample(i)))
		}
		if _, growth := trend(samples, 100); (growth > maxGrowthOfBacklog) != tc.grows {
			t.Errorf("%s: growth %.2f", name, growth)
		}
	}
}
