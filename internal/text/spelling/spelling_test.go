package spelling

import (
	"slices"
	"testing"
)

func TestNearest(t *testing.T) {
	names := slices.Values([]string{"a", "borders", "orders", "payments"})
	for typed, want := range map[string]string{"ordres": "orders", "order": "orders", "orders": "orders", "b": "", "": "", "refunds": ""} {
		if got := Nearest(typed, names); got != want {
			t.Errorf("%q: got %q, want %q", typed, got, want)
		}
	}
}
