package main

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestRequestsFollowTheTopicsShares(t *testing.T) {
	for skewed, wantPartitions := range map[bool]int32{false: 200, true: 4000} {
		topics := settings{passes: 3, deletions: true}.topics(4e9, skewed)
		l := &load{topics: topics, value: make([]byte, 16_000), keys: 1, random: rand.New(rand.NewPCG(1, 1))}
		batches := map[string]float64{}
		var total float64
		for total < 200_000 {
			req, _ := l.request()
			for _, entry := range req.Topics {
				batches[entry.Topic]++
				total++
			}
		}
		var partitions, removed int32
		for _, topic := range topics {
			share := batches[topic.name()] / total
			if math.Abs(share/topic.share-1) > 0.15 {
				t.Errorf("skewed=%v: %s has %.4f of the batches, want %.4f", skewed, topic.name(), share, topic.share)
			}
			partitions += topic.partitions
			if slices.Contains(names(topics, retainedKinds, removedNumber), topic.name()) {
				removed += topic.partitions
			}
		}
		if partitions != wantPartitions || removed < partitions*9/100 || removed > partitions/10 {
			t.Errorf("skewed=%v: %d of %d partitions are removed, want a tenth of %d", skewed, removed, partitions, wantPartitions)
		}
	}
}

func TestOnlyCausesAreOptionalMetrics(t *testing.T) {
	const required = "streambus_log_syncs_total 3\nstreambus_log_sealed_files_total 2\nstreambus_log_recycled_files_total 1\nstreambus_log_sort_backlog_bytes 0\n"
	for text, want := range map[string]map[string]int64{
		`streambus_log_written_bytes_total 5`:                     {},
		`streambus_log_written_bytes_total{cause="sort"} 1.5e+09`: {"sort": 1.5e9},
	} {
		m, err := parseMetrics(required + text)
		if err != nil || m.syncs != 3 || !maps.Equal(m.written, want) {
			t.Errorf("%s: got %+v, %v", text, m, err)
		}
		_, err = parseMetrics(text)
		if err == nil {
			t.Errorf("%s: accepted without the required metrics", text)
		}
	}
}

func TestMissedLimitsFail(t *testing.T) {
	for want, worsen := range map[string]func(*result){
		"ratio to the second": func(r *result) { r.passes[2].writes = 13 },
		"without syncs":       func(r *result) { r.passes[2].writes = 21 },
		"written and read":    func(r *result) { r.passes[2].readBytes = 0.6e6 },
		"peak disk use":       func(r *result) { r.passes[1].peakUsed = 116 },
		"per MB replayed":     func(r *result) { r.replay.reads = 17 },
		"per byte replayed":   func(r *result) { r.replay.readBytes = 1.2e6 },
		"per MB rebuilt":      func(r *result) { r.rebuild.reads = 17 },
		"per byte rebuilt":    func(r *result) { r.rebuild.readBytes = 1.2e6 },
		"stays on the disk":   func(r *result) { r.freed = 0.89 },
	} {
		p := pass{cost: cost{traffic{writes: 10, writtenBytes: 2e6}, 1e6}, peakUsed: 110, peakRetained: 100}
		cold := cost{traffic{reads: 8, readBytes: 1e6}, 1e6}
		r := result{row: row{system: streambusName, batchKB: 16}, passes: []pass{p, p, p}, replay: cold, rebuild: cold, freed: 0.95}
		if r.check() != nil {
			t.Fatal(r.check())
		}
		worsen(&r)
		err := r.check()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
