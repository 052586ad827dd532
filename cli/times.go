package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// timeLayouts are the forms of a point in time, besides milliseconds. A time without a zone is local time.
var timeLayouts = []string{time.RFC3339Nano, "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02 15:04:05", "2006-01-02"}

// ParseTime reads milliseconds since 1970, RFC 3339, or a duration before now ("15m"). The error is a UsageError.
func ParseTime(s string, now time.Time) (time.Time, error) {
	t, err := parseTime(s, now)
	if err != nil {
		err = usagef("%w", err)
	}
	return t, err
}

// parseTime reads milliseconds since 1970, RFC 3339, or, if now is not zero, a duration before it ("15m").
func parseTime(s string, now time.Time) (time.Time, error) {
	if ms, err := strconv.ParseInt(s, 10, 64); err == nil {
		if ms < 0 {
			return time.Time{}, fmt.Errorf("timestamp %d is negative", ms)
		}
		return time.UnixMilli(ms), nil
	}
	for _, layout := range timeLayouts {
		if t, err := time.ParseInLocation(layout, s, time.Local); err == nil {
			return t, nil
		}
	}
	if now.IsZero() {
		return time.Time{}, fmt.Errorf("%q is neither milliseconds nor a time such as 2006-01-02T15:04:05Z", s)
	}
	if days, err := strconv.ParseUint(strings.TrimSuffix(s, "d"), 10, 16); err == nil {
		return now.Add(-time.Duration(days) * 24 * time.Hour), nil
	}
	if d, err := time.ParseDuration(s); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	return time.Time{}, fmt.Errorf("%q is neither milliseconds, a time such as 2006-01-02T15:04:05Z, nor a duration ago such as 15m", s)
}
