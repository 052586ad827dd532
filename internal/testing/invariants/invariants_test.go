package invariants

import "testing"

func TestCheckPanicsOnlyWhenEnabled(t *testing.T) {
	defer func() { Enabled = Instrumented }()
	for _, Enabled = range []bool{false, true} {
		Check(true, "never")
		if got := panics(func() { Check(false, "broken %d", 1) }); got != Enabled {
			t.Errorf("panicked = %v, Enabled = %v", got, Enabled)
		}
	}
}

func panics(f func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	f()
	return false
}
