package main

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// TestEveryCauseIsMeasured goes through all steps at sizes that say nothing.
func TestEveryCauseIsMeasured(t *testing.T) {
	if testing.Short() {
		t.Skip("starts the binary dozens of times")
	}
	if runtime.GOOS != "linux" {
		t.Skip("no /proc")
	}
	s, log := testSettings(t)
	s.streambus = built(t, s, "cmd/streambus")
	small := slices.Clone(causes)
	for i := range small {
		small[i].unit = max(small[i].unit/100, 1)
	}
	if err := s.growth(t.Context(), ".", small); err != nil {
		t.Fatal(err, log)
	}
	table, err := os.ReadFile(s.out)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range small {
		if want := c.name + " | " + c.steps[0].name + " | "; !strings.Contains(string(table), want) {
			t.Errorf("no %q in\n%s", want, table)
		}
	}
	if left, err := os.ReadDir(s.dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestWhatGrowsFasterThanItsCauseIsNamed(t *testing.T) {
	for want, costs := range map[string][len(factors)]cost{
		"":            {{1, 0, 0}, {9, 0, 1}, {300, 280, 90}}, // too small to tell
		"time CPU":    {{10, 10, 2}, {100, 100, 20}, {10_000, 9000, 200}},
		"memory":      {{10, 10, 2}, {100, 100, 20}, {1200, 1400, 2000}},
		"time memory": {{0, 0, 0}, {0, 0, 0}, {800, 700, 200}},
	} {
		if got := strings.Join(tooFast(costs), " "); got != want {
			t.Errorf("%v: got %q, want %q", costs, got, want)
		}
	}
}
