package rpc

import (
	"testing"
	"time"
)

// A parsed time has the zone in which it was read, so this test also fails on a machine whose local time is UTC.
func TestTimesAreNotReadInTheZoneOfTheNode(t *testing.T) {
	start, err := groupStart("2026-01-31 12:00")
	if err != nil || start.Time.Location() != time.UTC || start.Time.Hour() != 12 {
		t.Errorf("got %v in the zone %v, %v", start.Time, start.Time.Location(), err)
	}
}
