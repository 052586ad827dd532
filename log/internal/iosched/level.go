package iosched

import (
	"math"
	"time"
)

// level is the speed of background work, as an index into levels.
type level int32

var levels = [...]struct {
	piece int           // bytes of one read or write
	slice time.Duration // work between two pauses
	pause float64       // ratio of a pause to the slice before it
}{
	{64 << 10, 250 * time.Microsecond, 7},
	{128 << 10, 250 * time.Microsecond, 5},
	{128 << 10, 250 * time.Microsecond, 3},
	{128 << 10, 500 * time.Microsecond, 2},
	{256 << 10, 500 * time.Microsecond, 1},
	{256 << 10, time.Millisecond, 0.5},
	{512 << 10, 2 * time.Millisecond, 0.25},
	{1 << 20, 4 * time.Millisecond, 0},
	{4 << 20, 4 * time.Millisecond, 0},
}

const (
	busyCPULevel level = 1 // the highest level without pressure while the processors are near their limit
	initialLevel level = 3
	// maxSharedLevel is the highest level without pressure. Cloud disks count its piece as one operation.
	maxSharedLevel level = 4
	idleLevel      level = 7
	topLevel             = level(len(levels) - 1)
)

// raise returns the level between l, for a pressure of 0 or less, and the top level, for 1 or more.
func (l level) raise(pressure float64) level {
	return l + level(math.Floor(min(max(pressure, 0), 1)*float64(topLevel-l)))
}

func (l level) pauseAfter(worked time.Duration) time.Duration {
	return time.Duration(levels[l].pause * float64(worked))
}
