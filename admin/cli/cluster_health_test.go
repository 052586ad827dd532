package cli

import "testing"

func TestRetentionIsNotRounded(t *testing.T) {
	for ms, want := range map[int64]string{-1: "unlimited", 0: "0ms", 1500: "1500ms", 129_600_000: "36h", 604_800_000: "7d"} {
		if got := formatRetention(ms); got != want {
			t.Errorf("%d: %s, want %s", ms, got, want)
		}
	}
}
