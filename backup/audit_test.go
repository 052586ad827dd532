package backup

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// Node 2 has written the rounds 1 to 3, and then stopped. Node 1 has taken over its log, and has left out round 5.
func TestAuditCopiesOnlyTheLogsThatALossAffects(t *testing.T) {
	at := func(round int) kafkaproto.Timestamp { return 1_799_999_970_000 + kafkaproto.Timestamp(round)*10_000 }
	chunk := func(round int, node int32, seq int) string { return chunkName("C", at(round), node, seq, seq == 1) }
	const own, inherited, recent = 0, 1, 2
	for name, c := range map[string]struct {
		lost   []string
		copied []kafkaproto.PartitionID
	}{
		"nothing":                   {},
		"first chunk":               {[]string{chunk(2, 1, 0)}, []kafkaproto.PartitionID{own, inherited}},
		"last chunk":                {[]string{chunk(2, 1, 1)}, []kafkaproto.PartitionID{own, inherited}},
		"round before a pause":      {[]string{chunk(4, 1, 0), chunk(4, 1, 1)}, []kafkaproto.PartitionID{own, inherited}},
		"oldest round":              {[]string{chunk(1, 1, 0), chunk(1, 1, 1)}, []kafkaproto.PartitionID{own, inherited}},
		"former leader's round":     {[]string{chunk(2, 2, 1)}, []kafkaproto.PartitionID{inherited}},
		"former leader's last ones": {[]string{chunk(2, 2, 1), chunk(3, 2, 1)}, []kafkaproto.PartitionID{inherited}},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			store := objstore.NewMem(env.System().Clock).Store("", objstore.Options{Env: env.System(), Attempts: 1})
			for node, rounds := range map[int32][]int{1: {1, 2, 3, 4, 6, 7}, 2: {1, 2, 3}} {
				head := make([]byte, previousAt+8)
				for _, round := range rounds {
					for seq := range 2 {
						if _, err := store.Put(t.Context(), chunk(round, node, seq), bytes.NewReader(head), objstore.Absent); err != nil {
							t.Fatal(err)
						}
					}
					binary.BigEndian.PutUint64(head[previousAt:], uint64(at(round)))
				}
			}
			if err := objstore.Each(t.Context(), slices.Values(c.lost), store.Delete); err != nil {
				t.Fatal(err)
			}
			reports := 0
			w := NewWriter(Options{Store: store, NodeID: 1, Interval: 10 * time.Second, Keep: time.Hour, Events: Events{Lost: func(time.Time) { reports++ }}})
			w.root = "C"
			w.last = at(7)
			w.written = []string{chunk(7, 1, 1)}
			w.at = map[kafkaproto.TopicPartition]position{
				{Partition: own}: {whole: at(1)}, {Partition: inherited}: {whole: at(1), inherited: at(3)}, {Partition: recent}: {whole: at(6)},
			}
			w.audits.expect(roundID{at(3), 2})
			for range 2 {
				w.audits.pause = 0
				w.startAudit(t.Context())
				w.audits.wait()
				w.applyAudit()
			}
			for id, pos := range w.at {
				if copied := !(led{}).continues(pos); copied != slices.Contains(c.copied, id.Partition) {
					t.Errorf("%s: log %d is copied again: %v", name, id.Partition, copied)
				}
			}
			if reports != min(len(c.lost), 1) {
				t.Errorf("%s: %d reports", name, reports)
			}
		})
	}
}

// There is a round on each of 12 days, and a full copy and new metadata on the days 1, 4, 7 and 10. The oldest restore point is on day 6.
func TestAuditReportsWhatTheOldestRestorePointsNeed(t *testing.T) {
	for name, c := range map[string]struct {
		rounds, metadata, want []int // days
		raisedRetention        bool
	}{
		"nothing":                {},
		"swept":                  {rounds: []int{1, 2, 3}, metadata: []int{1}},
		"base":                   {rounds: []int{1, 2, 3, 4}, want: []int{4}},
		"round after the base":   {rounds: []int{5}, want: []int{5}},
		"oldest needed metadata": {metadata: []int{1, 4}, want: []int{4}},
		"later metadata":         {metadata: []int{7}, want: []int{7}},
		"raised retention":       {rounds: []int{1, 2, 3, 4}, metadata: []int{1, 4}, raisedRetention: true},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			s := newPointStore(t)
			s.bucket.Poke(clustersFolder+"C", []byte("\n"))
			for day := 1; day <= 12; day++ {
				full := day - (day-1)%3
				summary := roundSummary{metadata: onDay(full), oldest: onDay(full), retention: onDay(6)}
				if c.raisedRetention {
					summary.retention = onDay(2)
				}
				data, err := (&builder{previous: onDay(day - 1), pieces: []piece{summary.piece()}}).bytes(nil)
				s.check(err)
				if !slices.Contains(c.rounds, day) {
					s.bucket.Poke(chunkName("C", onDay(day), 1, 0, true), data)
				}
				if !slices.Contains(c.metadata, full) {
					s.bucket.Poke("C"+metadataFolder+timeName(onDay(full)), []byte("x"))
				}
			}
			var got []int
			lost := func(at time.Time) { got = append(got, int(at.UnixMilli()/int64(onDay(1)))) }
			w := &Writer{
				o:    Options{Store: s.store, NodeID: 1, Interval: 24 * time.Hour, Keep: 6 * 24 * time.Hour, Events: Events{Lost: lost}},
				root: "C", last: onDay(12), written: []string{chunkName("C", onDay(12), 1, 0, true)}, digest: "x", metadataAt: onDay(10),
			}
			w.startAudit(t.Context())
			w.audits.wait()
			s.check(w.audits.running.err)
			w.applyAudit()
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: reported the days %v, want %v", name, got, c.want)
			}
		})
	}
}
