package backup

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/env"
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
		synctest.Test(t, func(t *testing.T) {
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
				w.audits.next = 0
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
