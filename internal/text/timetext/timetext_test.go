package timetext

import (
	"slices"
	"testing"
	"time"
)

func TestEveryPrintedFormIsReadInAnyZone(t *testing.T) {
	want := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	west := time.FixedZone("PST", -8*3600)
	now := want.Add(36 * time.Hour).In(west)
	for _, text := range []string{
		Format(want), want.String(), want.In(west).String(), want.In(west).Format(time.RFC3339), "1769860800000",
		"2026-01-31 12:00:00.000Z", "2026-01-31 12:00:00.000", "2026-01-31 12:00:00,000", "2026-01-31T12:00", " 2026-01-31 12:00 UTC ",
		"2026-01-31T13:00:00.000+0100", "2026-01-31T13:00:00+01", "36h0m0s", "1d12h", "1.5 days", "36 hours ago", "2160 min", "P1DT12H",
	} {
		if got, err := Parse(text, now); err != nil || got != want {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"2026-01-31 04:00", "2026-01-31 12:00 UTC", "2026-01-31 12:00Z"} {
		if got, err := ParseIn(text, now, west); err != nil || !got.Equal(want) {
			t.Errorf("%q in PST: got %v, %v", text, got, err)
		}
	}
}

func TestAmbiguousTimesAreRejected(t *testing.T) {
	for _, text := range []string{
		"", "-5", "-15m", "-PT1H", "1M", "1h30", "0x", "1..5h", "300y", "200y200y", "12:00", "01/02/2026", "2026-02-30", "2026-01-31 12:00:00 PST",
	} {
		if got, err := Parse(text, time.Unix(1e9, 0)); err == nil {
			t.Errorf("%q: got %v", text, got)
		}
	}
	if got, err := Parse("15m", time.Time{}); err == nil {
		t.Errorf("an age without a current time: got %v", got)
	}
}

func TestRangeTravelsWithOffsetRanges(t *testing.T) {
	offsets, r, err := CutRange((&Range{10, 20}).AppendTo([]string{"0:1-2"}))
	if err != nil || !slices.Equal(offsets, []string{"0:1-2"}) || r.Contains(9) || !r.Contains(10) || !r.Contains(19) || r.Contains(20) {
		t.Errorf("got %v, %v, %v", offsets, r, err)
	}
	for _, list := range [][]string{{"time:1-2"}, {"0:1-2", "time:1"}, {"0:1-2", "time:1-2", "time:1-2"}} {
		if _, _, err := CutRange(list); err == nil {
			t.Errorf("%v was accepted", list)
		}
	}
}
