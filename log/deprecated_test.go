package log

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestDeprecatedHeldAppendsAreWritten(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		l := mustLog(t, newWorld(t).open(func(*Options) {}), topic(1, 0))
		for _, write := range []func(Publisher){l.WriteHeld, l.LeaveHeld} {
			done := make(chan error, 1)
			s := spec{size: MaxHeld / 2}
			if _, err := l.Append(Append{Data: s.batch(t), Hold: true, Done: func(err error) { done <- err }}); err != nil {
				t.Fatal(err)
			}
			write(nil)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
	})
}
