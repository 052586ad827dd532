// Package steppedclock is a clock whose wall time a test can step, as NTP or an operator does, while its monotonic time and its timers run
// on. Only tests import it. It works inside and outside a testing/synctest bubble.
//
// Inside a bubble, time.Now has no monotonic reading, so package time compares its results with this clock's by their wall readings.
// Code under test must therefore not mix the two, as time.Since(clock.Now()) and conn.SetDeadline(clock.Now()) do.
package steppedclock

import (
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/streambus/streambus/internal/system/env"
)

// Clock is an env.Clock. The zero value shows the correct time.
type Clock struct {
	offset atomic.Int64
}

// Step moves the wall clock by d.
func (c *Clock) Step(d time.Duration) { c.offset.Add(int64(d)) }

// Offset returns the sum of all steps.
func (c *Clock) Offset() time.Duration { return time.Duration(c.offset.Load()) }

// Now implements env.Clock. The result always has a monotonic reading.
func (c *Clock) Now() time.Time { return Stepped(time.Now(), c.Offset()) }

// AfterFunc implements env.Clock.
func (*Clock) AfterFunc(d time.Duration, f func()) env.Timer { return system.AfterFunc(d, f) }

// NewTimer implements env.Clock.
func (*Clock) NewTimer(d time.Duration) env.Timer { return system.NewTimer(d) }

var system = env.System().Clock

// timeLayout is time.Time, whose package has no way to set the two readings separately.
type timeLayout struct {
	wall uint64
	ext  int64 // the monotonic reading, if wall has the flag hasMonotonic
	loc  *time.Location
}

const hasMonotonic = 1 << 63

// template is any time with a monotonic reading. Packages are initialized outside a bubble.
var template = time.Now()

// Stepped returns what a clock that is wrong by offset shows at the instant t. It serves tests of pure code, which is given its times. If t
// has no monotonic reading, one is derived from its wall reading.
func Stepped(t time.Time, offset time.Duration) time.Time {
	correct := template.Add(t.Sub(template))
	stepped := template.Add(t.Round(0).Add(offset).Sub(template))
	l := layout(&stepped)
	if l.wall&hasMonotonic == 0 {
		panic("steppedclock: only the years 1885 to 2157 can have a monotonic reading")
	}
	l.ext = layout(&correct).ext
	return stepped
}

func layout(t *time.Time) *timeLayout { return (*timeLayout)(unsafe.Pointer(t)) }
