package decode

import (
	"bytes"
	"time"
)

const microsPerDay = secondsPerDay * 1_000_000

// timeScanner reads the spellings of ISO 8601 that serializers and databases print. JSON Schema asks for RFC 3339, but validators
// treat formats as annotations. After a mismatch, invalid is set and results are meaningless.
type timeScanner struct {
	text    []byte
	invalid bool
}

// parseDate returns days since 1970. It ignores an offset, which Java's ISO_OFFSET_DATE appends.
func parseDate(text []byte) (int64, bool) {
	s := timeScanner{text: text}
	days := s.date()
	s.offset()
	return days, s.complete()
}

// parseTime returns microseconds since midnight in UTC.
func parseTime(text []byte) (int64, bool) {
	s := timeScanner{text: text}
	micros := s.timeOfDay() - s.offset()
	return (micros + 2*microsPerDay) % microsPerDay, s.complete()
}

// parseDateTime returns microseconds since 1970. A missing time is midnight, and a missing offset is UTC.
func parseDateTime(text []byte) (int64, bool) {
	const maxDays = 1<<63/microsPerDay - 3
	s := timeScanner{text: text}
	days := s.date()
	micros := days * microsPerDay
	if s.skipAny("Tt ") {
		micros += s.timeOfDay()
	}
	micros -= s.offset()
	return micros, s.complete() && max(days, -days) < maxDays
}

func (s *timeScanner) complete() bool { return !s.invalid && len(s.text) == 0 }

// skipAny consumes the next byte if it is in the set.
func (s *timeScanner) skipAny(set string) bool {
	for i := range len(set) {
		if len(s.text) > 0 && s.text[0] == set[i] {
			s.text = s.text[1:]
			return true
		}
	}
	return false
}

func (s *timeScanner) atDigit() bool { return len(s.text) > 0 && isDigit(s.text[0]) }

func isDigit(b byte) bool { return '0' <= b && b <= '9' }

func (s *timeScanner) number(minDigits, maxDigits int, highest int64) (n int64) {
	digits := 0
	for ; digits < maxDigits && s.atDigit(); digits++ {
		n = 10*n + int64(s.text[0]-'0')
		s.text = s.text[1:]
	}
	s.invalid = s.invalid || digits < minDigits || n > highest
	return n
}

// date reads 2026-01-31, 20260131, or a year with a sign and up to six digits.
func (s *timeScanner) date() (days int64) {
	var year int64
	switch {
	case s.skipAny("-"):
		year = -s.number(4, 6, 999999)
	case s.skipAny("+"):
		year = s.number(4, 6, 999999)
	default:
		year = s.number(4, 4, 9999)
	}
	extended := s.skipAny("-")
	month := time.Month(s.number(2, 2, 12))
	if s.skipAny("-") != extended {
		s.invalid = true
	}
	t := time.Date(int(year), month, int(s.number(2, 2, 31)), 0, 0, 0, 0, time.UTC)
	s.invalid = s.invalid || t.Month() != month // such as February 30
	return t.Unix() / secondsPerDay
}

// timeOfDay reads 10:01, 10:01:02 or 10:01:02.345, with or without colons. It rounds down to microseconds.
func (s *timeScanner) timeOfDay() (micros int64) {
	micros = s.number(1, 2, 23) * 3600e6
	s.skipAny(":")
	micros += s.number(2, 2, 59) * 60e6
	if !s.skipAny(":") && !s.atDigit() {
		return micros
	}
	micros += s.number(2, 2, 59) * 1e6
	if s.skipAny(".,") {
		s.invalid = s.invalid || !s.atDigit()
		for unit := int64(1e5); s.atDigit(); unit /= 10 {
			micros += unit * s.number(1, 1, 9)
		}
	}
	return micros
}

// offset reads nothing, Z, UTC, GMT, +01, +0100, +01:00 or +01:00:30. A zone's name may follow, but cannot replace the offset.
func (s *timeScanner) offset() (micros int64) {
	s.skipAny(" ")
	named := s.skipAny("Zz")
	if !named && (bytes.HasPrefix(s.text, []byte("UTC")) || bytes.HasPrefix(s.text, []byte("GMT"))) {
		s.text = s.text[3:]
	}
	start := len(s.text)
	if negative := bytes.HasPrefix(s.text, []byte("-")); !named && s.skipAny("+-") {
		micros = s.number(2, 2, 24) * 3600e6
		for unit := int64(60e6); unit >= 1e6 && (s.skipAny(":") || s.atDigit()); unit /= 60 {
			micros += s.number(2, 2, 60) * unit
		}
		if negative {
			micros = -micros
		}
	}
	if named || len(s.text) < start {
		s.skipZoneName()
	}
	return micros
}

// skipZoneName consumes Java's "[Europe/Oslo]" or Go's " CET".
func (s *timeScanner) skipZoneName() {
	bracketed := bytes.HasPrefix(s.text, []byte("[")) && bytes.HasSuffix(s.text, []byte("]"))
	name, spaced := bytes.CutPrefix(s.text, []byte(" "))
	if bracketed || spaced && len(name) >= 3 && len(bytes.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")) == 0 { // PostgreSQL's " BC" is not a zone
		s.text = nil
	}
}
