// Package timetext parses the times and durations that users give to the command line, the admin API and the console. It accepts the forms
// in which these print them. It never reads the clock or the machine's time zone.
package timetext

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A time is a date, optionally followed by a clock and a zone. Package time accepts a fraction after the seconds by itself.
var (
	clockLayouts = []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"}
	zoneLayouts  = []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " -0700 MST"}
)

// Format returns a time in UTC with milliseconds, such as 2026-01-31T12:00:00.000Z.
func Format(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// Parse reads epoch milliseconds, a time such as 2026-01-31T12:00:00Z, "now", or a duration before now such as "15m" or "7 days ago". A
// time without a zone is UTC, and so is the result. If now is zero, only absolute times are accepted.
func Parse(text string, now time.Time) (time.Time, error) { return ParseIn(text, now, time.UTC) }

// ParseIn is Parse with another zone than UTC. It is for the command line: a server does not know its user's zone.
func ParseIn(text string, now time.Time, zone *time.Location) (time.Time, error) {
	text = strings.TrimSpace(text)
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		if ms < 0 {
			return time.Time{}, fmt.Errorf("timestamp %d is negative", ms)
		}
		return time.UnixMilli(ms).In(zone), nil
	}
	if t, ok := parseAbsolute(text, zone); ok {
		return t.In(zone), nil
	}
	if now.IsZero() {
		return time.Time{}, fmt.Errorf("%.60q is neither milliseconds nor a time such as 2006-01-02T15:04:05Z", text)
	}
	if text == "now" {
		return now.In(zone), nil
	}
	age, err := ParseDuration(strings.TrimSuffix(text, " ago"))
	if err != nil {
		return time.Time{}, fmt.Errorf("%.60q is neither milliseconds, a time such as 2006-01-02T15:04:05Z, nor a duration ago such as 15m", text)
	}
	if age < 0 {
		return time.Time{}, fmt.Errorf("%.60q is negative: write a duration ago without a sign, such as 15m", text)
	}
	return now.Add(-age).In(zone), nil
}

// parseAbsolute accepts no zone name except UTC without an offset, because its meaning would depend on the machine.
func parseAbsolute(text string, zone *time.Location) (time.Time, bool) {
	if len(text) > maxLength {
		return time.Time{}, false
	}
	text, isUTC := strings.CutSuffix(strings.ToUpper(text), " UTC")
	if isUTC {
		zone = time.UTC
	}
	for _, clock := range clockLayouts {
		for _, offset := range zoneLayouts {
			if t, err := time.ParseInLocation(time.DateOnly+clock+offset, text, zone); err == nil {
				return t, true
			}
		}
	}
	t, err := time.ParseInLocation(time.DateOnly, text, zone)
	return t, err == nil
}
