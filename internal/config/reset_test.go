package config

import (
	"testing"
	"time"
)

func TestWhereAShareGroupBegins(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"latest": 0, "by_duration:PT1.5S": 1500 * time.Millisecond, "by_duration:P2DT3H4M5S": 51*time.Hour + 4*time.Minute + 5*time.Second,
		"by_duration:p1d": 24 * time.Hour, "by_duration:pt0,25s": 250 * time.Millisecond,
	} {
		if (offsetReset{}).Check(text) != "" {
			t.Errorf("%s is refused", text)
		}
		if earliest, ago := ParseReset(text); earliest || ago != want {
			t.Errorf("%s: %v, %v", text, earliest, ago)
		}
	}
	if earliest, ago := ParseReset("earliest"); !earliest || ago != 0 {
		t.Errorf("%v, %v", earliest, ago)
	}
}
