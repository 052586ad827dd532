package main

import (
	"strings"
	"testing"
	"time"
)

func TestTargets(t *testing.T) {
	writes := func(seconds float64, ongoing bool) result { return result{Writes: outage{seconds, ongoing}} }
	slowDisk := row{tolerance: 15 * time.Second}
	for _, c := range []struct {
		name        string
		row         row
		ours, kafka result
		want        string
	}{
		{"at the tolerance", row{}, writes(12, false), writes(10, false), ""},
		{"above the tolerance", row{}, writes(12.1, false), writes(10, false), "writes"},
		{"at the row's tolerance", slowDisk, writes(15, false), result{}, ""},
		{"above the row's tolerance", slowDisk, writes(15.1, false), result{}, "writes"},
		{"reads", row{}, result{Reads: outage{Seconds: 3}}, writes(10, false), "reads"},
		{"only ours is ongoing", row{}, writes(5, true), writes(30, false), "writes"},
		{"only Kafka's is ongoing", row{}, writes(30, false), writes(60, true), ""},
		{"Kafka's lower bound proves too little", row{}, writes(30, false), writes(5, true), "writes"},
		{"both are ongoing", row{}, writes(60, true), writes(60, true), ""},
		{"we lose less than Kafka", row{}, result{Lost: 1}, result{Lost: 9}, "records lost"},
		{"only Kafka loses", row{}, result{}, result{Lost: 9}, ""},
		{"ours failed", row{}, result{Error: "failed"}, result{}, "not measured"},
		{"Kafka's failed", row{}, result{}, result{Error: "failed"}, "not measured"},
	} {
		if got := strings.Join(c.row.misses(c.ours, c.kafka), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTableOfSavedResults(t *testing.T) {
	dir := t.TempDir()
	rows := []row{{name: "a", title: "A"}, {name: "b", title: "B"}, {name: "c", title: "C"}}
	err := results{
		streambusName: {"a": {Version: "v1", Date: "today", Writes: outage{Seconds: 1.26}}, "b": {Error: "incomplete check"}},
		kafkaName:     {"a": {Writes: outage{Seconds: 9}, Reads: outage{60, true}, Lost: 7}, "b": {}, "c": {}},
	}.save(dir)
	if err != nil {
		t.Fatal(err)
	}
	saved, err := loadResults(dir)
	if err != nil {
		t.Fatal(err)
	}
	text, err := table(rows, saved)
	for _, want := range []string{
		"| A | 1.3 | 9.0 | 0.0 | ≥ 60.0 | 0 | 7 | met |\n",
		"| B | ? | 0.0 | ? | 0.0 | ? | 0 | missed: not measured |\n",
		"| C | ? | 0.0 | ? | 0.0 | ? | 0 | missed: not measured |\n",
		"- v1, measured on today\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the table lacks %q:\n%s", want, text)
		}
	}
	if err == nil || !strings.Contains(err.Error(), "incomplete check") {
		t.Errorf("got error %v, want the cause of the unmeasured row", err)
	}
	if _, err := table(rows[:1], saved); err != nil {
		t.Errorf("a row that meets its target fails: %v", err)
	}
}
