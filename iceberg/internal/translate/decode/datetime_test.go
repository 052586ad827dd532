package decode

import (
	"testing"
	"time"
)

func TestDateTimeSpellings(t *testing.T) {
	for want, spellings := range map[string][]string{
		"2026-01-01T10:01:00Z": {
			"2026-01-01T10:01:00Z", "2026-01-01t10:01:00z", "2026-01-01T10:01Z", "2026-01-01T10:01", "2026-01-01 10:01:00",
			"2026-01-01 10:01:00+00", "2026-01-01 05:01:00-05", "2026-01-01T15:31+05:30", "2026-01-01T15:31:00.000+0530",
			"2026-01-01 10:54:28+00:53:28", "2026-01-01 11:01:00 +01:00", "2026-01-01 10:01:00 UTC", "2026-01-01 11:01:00 GMT+01:00",
			"2026-01-01 11:01:00 +0100 CET", "2026-01-01T11:01+01:00[Europe/Oslo]", "2026-01-01T10:01Z[UTC]", "20260101T100100Z",
			"2026-01-01T9:01:00-01:00", "2025-12-31T23:01:00-11:00",
		},
		"2026-01-01T00:00:00Z":        {"2026-01-01", "20260101"},
		"1969-12-31T23:59:59.123456Z": {"1969-12-31T23:59:59.123456Z", "1969-12-31T23:59:59,123456999999999999999999Z"},
		"10000-01-01T00:00:00Z":       {"+10000-01-01T00:00Z"},
		"-0001-02-03T00:00:00Z":       {"-0001-02-03T00:00:00Z"},
	} {
		for _, text := range spellings {
			micros, ok := parseDateTime([]byte(text))
			if got := time.UnixMicro(micros).UTC().Format(time.RFC3339Nano); !ok || got != want {
				t.Errorf("%s is %s (%v), want %s", text, got, ok, want)
			}
		}
	}
	for _, text := range []string{
		"", "soon", "1767261660", "1767261660000", "2026-02-30T00:00Z", "2026-00-01", "2026-01-00", "2026-0101", "2026-01-01T", "2026-01-01T10",
		"2026-01-01T24:00Z", "2016-12-31T23:59:60Z", "2026-01-01T10:01:00.Z", "2026-01-01T10:01Z+01", "2026-01-01T10:01+1", "+999999-01-01",
		"2026-01-01 10:01:00 CET", "2026-01-01T10:01[Europe/Oslo]", "2026-01-01 10:01:00+00 BC", "2026-01-01 10:01:00 PM",
	} {
		if micros, ok := parseDateTime([]byte(text)); ok {
			t.Errorf("%q is accepted as %v", text, time.UnixMicro(micros).UTC())
		}
	}
}

func FuzzDateTimeAgreesWithTheStandardLibrary(f *testing.F) {
	f.Add("2024-02-29T23:59:59.999999999-23:59")
	f.Add("0000-01-01T0:00:00,5+24:60")
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := parseDateTime([]byte(text))
		if want, err := time.Parse(time.RFC3339, text); err == nil && (!ok || got != want.UnixMicro()) {
			t.Errorf("got %d (%v), want %d", got, ok, want.UnixMicro())
		}
	})
}
