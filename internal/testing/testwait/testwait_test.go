package testwait

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// recorder keeps the failure instead of ending the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestWaitEndsSoonAfterTheCondition(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Millisecond, time.Second, timeout} {
		Bubble(t, func(t *testing.T) {
			due := time.Now().Add(delay)
			Until(t, "the time is due", func() bool { return !time.Now().Before(due) })
			if late := time.Since(due); late < 0 || late > min(minInterval+delay/100, maxInterval) {
				t.Errorf("a wait of %v ended %v late", delay, late)
			}
		})
	}
}

func TestTimeoutNamesTheCondition(t *testing.T) {
	Bubble(t, func(t *testing.T) {
		r := &recorder{TB: t}
		Until(r, "a leader is elected", func() bool { return false })
		if !strings.HasSuffix(r.failure, "until a leader is elected") {
			t.Errorf("failure %q, want it to name the condition", r.failure)
		}
	})
}

func TestTimeoutReportsTheLastError(t *testing.T) {
	Bubble(t, func(t *testing.T) {
		r := &recorder{TB: t}
		attempts := 0
		NoError(r, func() error {
			attempts++
			return fmt.Errorf("attempt %d", attempts)
		})
		if want := fmt.Sprintf(": attempt %d", attempts); attempts < 2 || !strings.HasSuffix(r.failure, want) {
			t.Errorf("failure %q, want several attempts and the suffix %q", r.failure, want)
		}
	})
}
