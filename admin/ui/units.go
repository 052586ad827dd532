package ui

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

const timeFormat = "2006-01-02 15:04:05.000Z"

func timestamp(t *timestamppb.Timestamp) cell {
	if t == nil {
		return text("–")
	}
	return cell{Text: t.AsTime().Format(timeFormat), Class: "moment", Time: true}
}

// grouped formats a number with thousands separators.
func grouped(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// decimal formats a number with at most one decimal place.
func decimal(f float64) string { return strconv.FormatFloat(math.Round(f*10)/10, 'f', -1, 64) }

func formatCount(n float64) string { return grouped(int64(math.Round(n))) }

func formatBytes(n float64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for n >= 1024 && len(units) > 1 {
		n /= 1024
		units = units[1:]
	}
	return decimal(n) + " " + units[0]
}

func formatByteRate(n float64) string { return formatBytes(n) + "/s" }

// formatSeconds formats a duration in its largest unit. It takes a float because configs can exceed the range of time.Duration.
func formatSeconds(s float64) string {
	for _, unit := range []struct {
		seconds   float64
		one, many string
	}{{365 * 86400, "year", "years"}, {86400, "day", "days"}, {3600, "hour", "hours"}, {60, "min", "min"}, {1, "s", "s"}, {1e-3, "ms", "ms"}, {1e-6, "µs", "µs"}} {
		if s < unit.seconds {
			continue
		}
		if n := decimal(s / unit.seconds); n != "1" {
			return n + " " + unit.many
		}
		return "1 " + unit.one
	}
	return "0 s"
}

func formatMillis(ms int64) string { return formatSeconds(float64(ms) / 1000) }

func formatClock(t time.Time) string { return t.UTC().Format(time.TimeOnly) + " UTC" }

// size is a number of bytes that may be unknown.
func size(n *int64) cell {
	if n == nil {
		return optional(nil)
	}
	return numeric(formatBytes(float64(*n)))
}

// configUnit returns the value of a config or quota in readable units, or "" if it has none.
func configUnit(name, value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	switch {
	case err != nil:
		return ""
	case n == math.MaxInt64, n == -1 && strings.Contains(name, "retention."):
		return "unlimited"
	case n >= 0 && strings.HasSuffix(name, ".ms"):
		return formatMillis(n)
	case n >= 0 && strings.HasSuffix(name, ".seconds"):
		return formatSeconds(float64(n))
	case n >= 0 && strings.HasSuffix(name, ".minutes"):
		return formatSeconds(float64(n) * 60)
	case n >= 0 && strings.HasSuffix(name, ".hours"):
		return formatSeconds(float64(n) * 3600)
	case n >= 0 && strings.HasSuffix(name, ".bytes"):
		return formatBytes(float64(n))
	case n >= 0 && (strings.HasSuffix(name, "_byte_rate") || strings.HasSuffix(name, ".bytes.per.second")):
		return formatByteRate(float64(n))
	}
	return ""
}

// configCell shows the exact value of a config, followed by its readable form.
func configCell(name, value string) cell { return cell{Text: value, Note: configUnit(name, value)} }

func fraction(part, whole int) string { return fmt.Sprintf("%d of %d", part, whole) }
