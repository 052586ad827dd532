package backup

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// placed is a piece with the chunk that has it.
type placed struct {
	piece
	id chunkID
}

// plainHistory takes in the pieces of one log that are given in the order of time, some at once, as Catalog.plan does.
func plainHistory(at kafkaproto.Timestamp, parts []placed) *history {
	h := &history{topic: "t"}
	logs := map[kafkaproto.TopicPartition]*history{{}: h}
	for i := len(parts) - 1; i >= 0; {
		first := i
		for i >= 0 && parts[i].id.at == parts[first].id.at {
			i--
		}
		var chunks []chunkID
		var tables [][]piece
		for _, p := range parts[i+1 : first+1] {
			chunks, tables = append(chunks, p.id), append(tables, []piece{p.piece})
		}
		collect(logs, at, chunks, tables)
	}
	h.finish(kafkaproto.TopicPartition{})
	return h
}

// put is a piece: "TIME FROM-NEXT", and more words: whole, cut=N, tiered=N, start=N, epoch=N, since=N, generation=N (a state piece).
func put(t *testing.T, text string) placed {
	t.Helper()
	p := placed{piece{Tiered: -1, Length: 1}, chunkID{}}
	if _, err := fmt.Sscanf(text, "%d %d-%d", &p.id.at, &p.From, &p.Next); err != nil {
		t.Fatal(text, err)
	}
	p.Cut = p.Next
	for _, word := range strings.Fields(text)[2:] {
		name, value, _ := strings.Cut(word, "=")
		n := 0
		_, _ = fmt.Sscan(value, &n)
		switch name {
		case "whole":
			p.Whole = true
		case "copy":
			p.setKind(kindCopy)
		case "copied":
			p.setKind(kindCopyEnd)
		case "node":
			p.id.node = int32(n)
		case "cut":
			p.Cut = kafkaproto.Offset(n)
		case "tiered":
			p.Tiered = kafkaproto.Offset(n)
		case "start":
			p.Start = kafkaproto.Offset(n)
		case "since":
			p.Since = kafkaproto.Timestamp(n)
		case "generation":
			p.setKind(kindState)
			p.From = kafkaproto.Offset(n)
		case "epoch":
			p.Epoch = kafkaproto.LeaderEpoch(n)
		default:
			t.Fatal(text)
		}
	}
	return p
}

func TestALogIsPutTogetherFromItsParts(t *testing.T) {
	const lostBeginning = "5-9: 5-9 !t-0 (AAAAAAAAAAAAAAAAAAAAAA): offsets 0 to 4 are missing"
	for _, c := range []struct{ name, parts, want string }{
		{"one after the other", "10 0-5 whole; 20 5-9; 30 9-12", "0-12: 0-5 5-9 9-12"},
		{"only what follows the last beginning", "10 0-5 whole; 20 0-9 whole; 30 9-12", "0-12: 0-9 9-12"},
		{"cut in the last round", "10 0-5 whole; 30 5-9 cut=7", "0-7: 0-5 5-9"},
		{"cut counts in the last round alone", "10 0-5 whole cut=3; 20 5-9", "0-9: 0-5 5-9"},
		{"cut before the last part", "10 0-5 whole; 20 5-9; 30 9-12 cut=9", "0-9: 0-5 5-9"},
		{"another leader begins anew", "10 0-5 whole epoch=1; 20 0-7 whole epoch=2; 20 5-6 epoch=1", "0-7: 0-7"},
		{"what has objects is left out", "10 0-5 whole; 20 5-9 tiered=5; 30 9-12 tiered=9", "9-12 tiered: 9-12"},
		{"all of it has objects", "10 9-9 whole tiered=9", "9-9 tiered:"},
		{"objects beyond the cut don't count", "10 0-5 whole; 30 5-9 cut=7 tiered=8", "0-7: 0-5 5-9"},
		{"deleted records", "10 7-7 whole start=7", "7-7:"},
		{"tiering was disabled", "10 0-5 whole; 20 5-9 tiered=5; 30 9-12", "0-12: 0-5 5-9 9-12"},
		{"unfinished full copy", "10 0-5 whole; 20 5-9; 20 0-3 whole copy; 30 9-12", "0-12: 0-5 5-9 9-12"},
		{"finished full copy", "10 4-5; 10 0-3 whole copy; 20 5-9; 20 3-9 copy; 20 9-9 copied; 30 9-12", "0-12: 0-3 3-9 9-12"},
		{"former leader is read last", "10 0-5 whole node=2; 20 5-9 epoch=1 node=1; 20 0-6 whole node=2", "0-9: 0-5 5-9"},
		{"lost records have expired", "20 5-9 start=6", "5-9: 5-9"},
		{"a hole", "10 0-5 whole; 20 6-9", "0-9: 0-5 6-9 !t-0 (AAAAAAAAAAAAAAAAAAAAAA): offsets 5 to 5 are missing"},
		{"the beginning is lost", "20 5-9", "5-9: 5-9 !t-0 (AAAAAAAAAAAAAAAAAAAAAA): offsets 0 to 4 are missing"},
		{"clean election", "10 0-5 whole since=10; 20 5-9 epoch=1 since=10", "0-9: 0-5 5-9"},
		{"a hole at a clean election", "10 0-4 whole since=10; 30 5-9 epoch=1 since=10", "0-9: 0-4 5-9 !t-0 (AAAAAAAAAAAAAAAAAAAAAA): offsets 4 to 4 are missing"},
		{"election after a full copy", "10 4-5 since=5; 10 0-5 whole copy; 10 5-5 copied; 20 5-9 epoch=1 since=5", "0-9: 0-5 5-9"},
		{"the same leader's full copy is lost", "10 0-5 whole since=10; 30 5-9 since=20", "0-9: 0-5 5-9"},
		{"a new leader's full copy is lost", "10 0-7 whole since=10; 30 5-9 epoch=1 since=20", lostBeginning},
		{"it ended where the old history did", "10 0-5 whole since=10; 30 5-9 epoch=1 since=20", lostBeginning},
		{"its first chunk is lost", "10 0-5 whole copy; 10 5-5 copied; 20 5-9 epoch=1 since=20", lostBeginning},
		{"a new mirror's full copy is lost", "10 0-5 whole since=10; 30 5-9 since=20; 30 0-9 generation=2", lostBeginning},
		{"it had replaced a mirror", "10 0-5 whole since=10; 10 0-5 generation=1; 30 5-9 since=20; 30 0-9 generation=2", lostBeginning},
		{"the same mirror's full copy is lost", "10 0-5 whole since=10; 10 0-5 generation=2; 30 5-9 since=20; 30 0-9 generation=2", "0-9: 0-5 5-9"},
		{"former leader goes on", "10 0-5 whole since=10; 20 5-7 since=10; 20 5-9 epoch=1 node=1 since=10", "0-9: 0-5 5-9"},
		{"former leader begins anew", "10 0-3 whole epoch=1 since=10; 15 3-5 epoch=1 since=10; 20 0-5 whole since=20; 30 5-9 epoch=1 since=10", "0-9: 0-3 3-5 5-9"},
	} {
		var parts []placed
		for text := range strings.SplitSeq(c.parts, "; ") {
			parts = append(parts, put(t, text))
		}
		h := plainHistory(30, parts)
		got := fmt.Sprintf("%d-%d", h.begin, h.end)
		if h.tiered {
			got += " tiered"
		}
		got += ":"
		for _, p := range parts {
			if h.needs(rankOf(p.id, &p.piece), &p.piece) {
				got += fmt.Sprintf(" %d-%d", p.From, p.Next)
			}
		}
		for _, g := range h.gaps {
			got += " !" + g
		}
		if got != c.want {
			t.Errorf("%s: %s\nwant %s", c.name, got, c.want)
		}
	}
}

// TestALogThatHasJustGotAnotherLeaderMakesAPointUseless: nobody may have put what is new in it.
func TestALogThatHasJustGotAnotherLeaderMakesAPointUseless(t *testing.T) {
	h := plainHistory(20, []placed{put(t, "10 0-5 whole epoch=3"), put(t, "20 5-6 epoch=4")})
	for epoch, want := range map[kafkaproto.LeaderEpoch]bool{3: true, 4: true, 5: false} {
		if got := h.current(&controller.Partition{Leader: 1, LeaderEpoch: epoch}); got != want {
			t.Errorf("with leader epoch %d in the metadata: %v", epoch, got)
		}
	}
	if !h.current(&controller.Partition{Leader: controller.NoLeader, LeaderEpoch: 5}) {
		t.Error("a log without a leader makes it useless, too")
	}
}

func batchAt(offset kafkaproto.Offset, records int) kafkaproto.Batch {
	bb := kafkaproto.NewBuilder()
	for range records {
		bb.Append(kafkaproto.Record{Value: []byte("v")})
	}
	b, err := bb.Batch()
	if err != nil {
		panic(err)
	}
	b.SetBaseOffset(offset)
	return b
}

// TestPartsThatOverlapGiveEachBatchOnce appends random ranges of a log, which may have been read twice.
func TestPartsThatOverlapGiveEachBatchOnce(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 2))
		var batches []kafkaproto.Batch
		next := kafkaproto.Offset(0)
		for range 20 {
			n := 1 + r.IntN(3)
			batches = append(batches, batchAt(next, n))
			next += kafkaproto.Offset(n)
		}
		h := &history{end: kafkaproto.Offset(r.Int64N(int64(next) + 1))}
		at, taken := kafkaproto.Offset(0), 0
		for from := 0; from < len(batches); {
			to := from + 1 + r.IntN(len(batches)-from)
			var data []byte
			for _, b := range batches[max(from-r.IntN(3), 0):to] {
				data = append(data, b...)
			}
			kept, after, err := h.trim(data, at)
			if err != nil {
				t.Fatal(err)
			}
			for at = after; len(kept) > 0; taken++ {
				b, rest, err := kafkaproto.NextBatch(kept)
				if err != nil || b.BaseOffset() != batches[taken].BaseOffset() {
					t.Fatalf("seed %d: batch at %d comes as number %d: %v", seed, b.BaseOffset(), taken, err)
				}
				kept = rest
			}
			from = to
		}
		if want := len(batches); taken < want && batches[taken].BaseOffset() < h.end {
			t.Fatalf("seed %d: %d batches of %d were taken, and the log ends at %d", seed, taken, want, h.end)
		}
	}
}
