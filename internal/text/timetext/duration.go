package timetext

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

// maxLength is more than any time or duration needs. It bounds the work for a request's field.
const maxLength = 100

// unit is a multiple of one of the units of package time.
type unit struct {
	base   string
	factor time.Duration
}

// units are case-sensitive, so that 1M is not taken for a minute. A day has 24 hours, and a year 365 days.
var units = map[string]unit{
	"ns": {"ns", 1}, "us": {"us", 1}, "µs": {"us", 1}, "μs": {"us", 1}, "ms": {"ms", 1},
	"s": {"s", 1}, "sec": {"s", 1}, "second": {"s", 1}, "seconds": {"s", 1},
	"m": {"m", 1}, "min": {"m", 1}, "minute": {"m", 1}, "minutes": {"m", 1},
	"h": {"h", 1}, "hour": {"h", 1}, "hours": {"h", 1},
	"d": {"h", 24}, "day": {"h", 24}, "days": {"h", 24},
	"w": {"h", 7 * 24}, "week": {"h", 7 * 24}, "weeks": {"h", 7 * 24},
	"y": {"h", 365 * 24}, "year": {"h", 365 * 24}, "years": {"h", 365 * 24},
}

var (
	termPattern = regexp.MustCompile(`^([\d.]+) ?([a-zµμ]+) ?`)
	isoPattern  = regexp.MustCompile(`^P(?:([-+]?\d+)D)?(?:T(?:([-+]?[\d.]+)H)?(?:([-+]?[\d.]+)M)?(?:([-+]?[\d.]+)S)?)?$`)
)

type term struct{ number, unit string }

// ParseDuration reads a duration such as 1h30m, 7d or "1.5 hours", or PnDTnHnMnS as java.time.Duration does. It may have a sign.
func ParseDuration(text string) (time.Duration, error) {
	unsigned, negative := strings.CutPrefix(strings.TrimSpace(text), "-")
	if !negative {
		unsigned = strings.TrimPrefix(unsigned, "+")
	}
	total, ok := sum(splitTerms(unsigned))
	if !ok {
		return 0, fmt.Errorf("%.60q is not a duration such as 15m, 7d or PT15M", text)
	}
	if negative {
		return -total, nil
	}
	return total, nil
}

// splitTerms returns nil for malformed text.
func splitTerms(text string) (terms []term) {
	if len(text) > maxLength {
		return nil
	}
	if text == "0" {
		return []term{{"0", "s"}}
	}
	if iso := isoPattern.FindStringSubmatch(strings.ToUpper(text)); iso != nil && !strings.HasSuffix(iso[0], "T") {
		for i, name := range []string{"d", "h", "m", "s"} {
			if iso[i+1] != "" {
				terms = append(terms, term{iso[i+1], name})
			}
		}
		return terms
	}
	for text != "" {
		match := termPattern.FindStringSubmatch(text)
		if match == nil {
			return nil
		}
		terms = append(terms, term{match[1], match[2]})
		text = text[len(match[0]):]
	}
	return terms
}

// sum fails without terms, for an unknown unit, and on overflow.
func sum(terms []term) (total time.Duration, ok bool) {
	for _, t := range terms {
		u, known := units[t.unit]
		d, err := time.ParseDuration(t.number + u.base)
		if !known || err != nil || d.Abs() > (math.MaxInt64-total.Abs())/u.factor {
			return 0, false
		}
		total += d * u.factor
	}
	return total, len(terms) > 0
}
