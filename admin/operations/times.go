package operations

import (
	"time"

	"github.com/streambus/streambus/internal/text/timetext"
)

// ParseTime reads milliseconds since 1970, RFC 3339, or a duration before now ("15m"). A time without a zone is in the zone of now. If now
// is zero, it is local time, and durations are rejected. The error is a UsageError.
func ParseTime(s string, now time.Time) (time.Time, error) {
	t, err := parseTime(s, now)
	if err != nil {
		err = Usagef("%w", err)
	}
	return t, err
}

func parseTime(s string, now time.Time) (time.Time, error) {
	if now.IsZero() {
		return timetext.ParseIn(s, now, time.Local)
	}
	return timetext.ParseIn(s, now, now.Location())
}
