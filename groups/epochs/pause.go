package epochs

import "time"

// Pause is how long a group waits until it may make its next target assignment. madeAt is when the last one was made, in milliseconds; 0: not known. If
// that is still to come, the clock was set back: then nothing is known of how long ago it was, and the group doesn't wait.
func Pause(now time.Time, madeAt int64, interval time.Duration) time.Duration {
	last := time.UnixMilli(madeAt)
	if madeAt == 0 || last.After(now) {
		return 0
	}
	return max(last.Add(interval).Sub(now), 0)
}
