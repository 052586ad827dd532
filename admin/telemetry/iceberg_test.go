package telemetry

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

func TestIcebergSeriesFollowTheCommittedTopics(t *testing.T) {
	topics := []icebergstatus.Topic{{Topic: "a", Lag: 4, MissingOffsets: 6, LastCommit: time.Unix(1000, 0)}, {Topic: "b", Lag: 1}}
	s := source(t)
	s.Iceberg = func() []icebergstatus.Topic { return topics }
	m := New(slog.New(slog.DiscardHandler))
	m.Watch(s)
	expect := func(absent string, lines ...string) {
		t.Helper()
		page := scrape(t, m)
		if strings.Contains(page, "streambus_iceberg_"+absent) {
			t.Errorf("the page has streambus_iceberg_%s", absent)
		}
		for _, line := range lines {
			if !strings.Contains(page, "streambus_iceberg_"+line+"\n") {
				t.Errorf("the page lacks %s", line)
			}
		}
	}
	m.IcebergRound(icebergstatus.Round{Topic: "a", Records: 5, DeadLetters: 2, Bytes: 90, Committed: true})
	m.IcebergRound(icebergstatus.Round{Topic: "a", Err: errors.New("outage")})
	expect(`last_commit_timestamp_seconds{topic="b"}`, `records_total{topic="a"} 5`, `dead_letters_total{topic="a"} 2`, `bytes_total{topic="a"} 90`,
		`commits_total{topic="a"} 1`, `failures_total{topic="a"} 1`, `lag_records{topic="a"} 4`, `missing_offsets{topic="a"} 6`,
		`last_commit_timestamp_seconds{topic="a"} 1000`, `records_total{topic="b"} 0`)

	m.source.MostSeries = 1
	m.IcebergRound(icebergstatus.Round{Topic: "a", Records: 3})
	expect(`records_total{topic="a"}`, `records_total{topic="(other)"} 3`, `lag_records{topic="(other)"} 5`)
	topics = topics[1:]
	expect(`last_commit_timestamp_seconds{`, `records_total{topic="(other)"} 3`, `lag_records{topic="(other)"} 1`)

	topics = nil
	expect("")
	if m.iceberg.prune(); len(m.iceberg.counters) > 0 {
		t.Errorf("counters remain: %v", m.iceberg.counters)
	}
}
