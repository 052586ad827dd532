package epochs

import "time"

// Pause returns how long a group must wait before it computes its next target assignment (KIP-1263). assignedAt is the
// time of the last one in Unix milliseconds, or 0 if unknown. If it lies in the future, the clock was set back; the
// elapsed time is then unknown, and the group does not wait.
func Pause(now time.Time, assignedAt int64, interval time.Duration) time.Duration {
	last := time.UnixMilli(assignedAt)
	if assignedAt == 0 || last.After(now) {
		return 0
	}
	return max(last.Add(interval).Sub(now), 0)
}
