package iceberg

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/schema/client"
)

func TestShareOfDeadLetters(t *testing.T) {
	type rounds struct{ times, rows, letters int64 }
	for name, c := range map[string]struct {
		history []rounds
		quiet   time.Duration
		percent int32
	}{
		"a stray first record":       {history: []rounds{{1, 0, 1}}},
		"a few among many":           {history: []rounds{{1, 10_000, 0}, {4, 0, 1}}},
		"a steady low share":         {history: []rounds{{10, 980, 20}}},
		"a steady high share":        {history: []rounds{{10, 700, 300}}, percent: 30},
		"a rise in a large table":    {history: []rounds{{10, 1_000_000, 10}, {1, 980, 20}}, percent: 2},
		"all from now on":            {history: []rounds{{1, 1_000_000, 0}, {1, 0, 20}}, percent: 20},
		"a small table":              {history: []rounds{{1, 1, 0}, {3, 0, 1}}, percent: 75},
		"valid records again":        {history: []rounds{{1, 0, 10_000}, {1, 100, 0}}},
		"valid records, one by one":  {history: []rounds{{1, 0, 10_000}, {400, 1, 0}}},
		"no dead letter for a while": {history: []rounds{{1, 0, 10_000}}, quiet: minQuietTime + 1},
	} {
		var recent *recentLetters
		var rows, letters int64
		now := time.Unix(1e9, 0)
		for _, r := range c.history {
			for range r.times {
				recent = recent.add(r.rows, r.letters, rows, reasonCounts{"rare": float64(r.letters) / 3, client.ErrNoID.Error(): float64(r.letters) * 2 / 3}, now)
				rows += r.rows
				letters += r.letters
			}
		}
		got := recent.report(rows, letters, time.Minute, now.Add(c.quiet))
		if (got != nil) != (c.percent > 0) || got != nil && (got.Percent != c.percent || !strings.Contains(got.Remedy, "serializer")) {
			t.Errorf("%s: %+v, want %d%%", name, got, c.percent)
		}
	}
}

func TestSyntaxErrorsLoseTheContentOfRecords(t *testing.T) {
	for _, pair := range [][2]string{{`"\uzip1"`, `"\uzip2"`}, {`"C:\x"`, `"C:\y"`}, {`"\u1"}   `, `"\u12"}  `}, {"\U000e0001", "x"}} {
		var reasons [2]string
		for i, text := range pair {
			reasons[i] = maskReason(json.Unmarshal([]byte(text), new(any)).Error())
		}
		if reasons[0] != reasons[1] {
			t.Errorf("%q have the reasons %q", pair, reasons)
		}
	}
}

func TestReasonsLoseTheContentOfRecords(t *testing.T) {
	for reason, want := range map[string]string{
		`schema 7: field "id": invalid UUID "se\"cret"`:     `schema 7: field "id": invalid UUID "..."`,
		`schema 7: field "n": 1e999 is out of range`:        `schema 7: field "n": N is out of range`,
		`invalid JSON: invalid character 'x' after a value`: `invalid JSON: invalid character "..." after a value`,
		`the property "cut off`:                             `the property "..."`,
		`the table's column has type decimal(10, 2)`:        `the table's column has type decimal(10, 2)`,
	} {
		if got := maskReason(reason); got != want {
			t.Errorf("%s: got %s", reason, got)
		}
	}
}
