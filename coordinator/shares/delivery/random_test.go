package delivery

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/kafkaproto"
)

// TestNoRecordIsLostOrGivenTwice acquires and acknowledges records at random while writes fail and leaders change, and
// tracks each record.
func TestNoRecordIsLostOrGivenTwice(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 7))
		const records = 60
		now := time.UnixMilli(1_700_000_000_000)
		o := Options{MaxDeliveries: 2 + r.IntN(4), MaxInFlight: 10 + r.IntN(30), LockFor: 10 * time.Second, Renew: true, Letters: r.IntN(2) == 0}
		stored := shares.State{} // the state that the next leader would read
		each := map[kafkaproto.Offset]shares.Batch{}
		d := New(o, &stored)
		owner := map[kafkaproto.Offset]string{}
		accepted := map[kafkaproto.Offset]bool{}
		counts := map[kafkaproto.Offset]int64{} // accepted, if that write succeeds
		var change *shares.Change
		var letters []Letter
		fail := func(format string, args ...any) {
			t.Fatalf("seed %d: %s\n%+v", seed, fmt.Sprintf(format, args...), d.spans)
		}
		write := func(ok bool) {
			if change == nil {
				return
			}
			if ok {
				stored.Start = max(stored.Start, change.Start)
				for _, b := range change.Batches {
					for o := b.First; o <= b.Last; o++ {
						if old := each[o]; b.Count > old.Count || b.Count == old.Count && b.State > old.State {
							each[o] = shares.Batch{First: o, Last: o, State: b.State, Count: b.Count}
						}
					}
				}
			}
			change = nil
			id := d.Written(now, ok)
			for o, n := range counts {
				if n == id {
					accepted[o] = ok
					delete(counts, o)
				}
			}
		}
		for step := 0; d.Start() < records; step++ {
			if step > 100_000 {
				fail("the group does not come to the end")
			}
			late := step > 500 // no more failures are injected
			member := string(rune('a' + r.IntN(3)))
			switch r.IntN(9) {
			case 0, 1:
				from, ok := d.Next()
				if !ok {
					break
				}
				w := Wanted{Member: member, From: from, Records: 1 + r.IntN(12), Size: 5, Exact: r.IntN(3) == 0}
				for o := from / 6 * 6; o < records; o += 6 {
					w.Batches = append(w.Batches, LogBatch{First: o, Last: o + 5, Skip: o == 18})
				}
				acquired, _ := d.Take(now, &w, nil)
				for _, got := range acquired {
					for o := got.First; o <= got.Last; o++ {
						if owner[o] != "" || accepted[o] || o/6 == 3 || int(got.Count) > d.o.MaxDeliveries {
							fail("%s got %d, which %q has, accepted %v", member, o, owner[o], accepted[o])
						}
						owner[o] = member
					}
				}
			case 2, 3, 4:
				o := d.start + kafkaproto.Offset(r.IntN(int(max(1, d.end-d.start))))
				types := []AckType{AckType(1 + r.IntN(4))}
				if late {
					types[0] = Accept
				}
				id, err := d.Acknowledge(now, member, []Ack{{First: o, Last: o, Types: types}})
				if (err == nil) != (owner[o] == member) {
					fail("%s answers for %d, which %q has: %v", member, o, owner[o], err)
				}
				if err == nil && types[0] != Renew {
					owner[o] = "?" // until it is stored
					if types[0] == Accept {
						counts[o] = id
					}
				}
			case 5:
				if c, ok := d.TakeWrite(); ok {
					change = &c
				}
			case 6:
				write(late || r.IntN(4) > 0)
			case 7:
				now = now.Add(time.Duration(r.IntN(4)) * time.Second)
				d.Expire(now)
				for _, l := range letters {
					d.Sent(l)
				}
				letters = d.TakeLetters()
			case 8:
				if late || r.IntN(10) > 0 {
					break
				}
				write(r.IntN(2) == 0) // it may have been stored, or not
				stored.Batches = nil
				for o := stored.Start; o < records; o++ {
					if b, ok := each[o]; ok {
						stored.Batches = append(stored.Batches, b)
					}
				}
				d, letters = New(o, &stored), nil
				clear(counts)
			}
			clear(owner)
			next := d.start
			for _, s := range d.spans {
				if s.first != next || s.last < s.first {
					fail("a gap at %d", next)
				}
				next = s.last + 1
				for o := s.first; o <= s.last; o++ {
					if s.state == shares.Acquired {
						owner[o] = s.member
					} else if s.pendingWrite != 0 {
						owner[o] = "?"
					}
				}
			}
			if next != d.end {
				fail("the spans end at %d, not at %d", next, d.end)
			}
		}
	}
}
