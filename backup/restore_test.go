package backup

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
)

func TestUnpinnedManifestIsReconstructed(t *testing.T) {
	t.Parallel()
	object := func(first, next kafkaproto.Offset, epoch kafkaproto.LeaderEpoch) tier.Object {
		return tier.Object{Name: tier.Name{First: first, Epoch: epoch}, Next: next}
	}
	h := plainHistory(30, []placed{put(t, "20 20-29 tiered=20 start=2 epoch=2")})
	current := []tier.Object{object(10, 15, 2), object(15, 25, 3)}
	dropped := []tier.Dropped{{Object: object(5, 10, 1)}, {Object: object(10, 18, 1)}, {Object: object(15, 20, 2)}}
	got := h.reconstruct(kafkaproto.TopicPartition{}, current, dropped)
	if want := []tier.Object{object(5, 10, 1), object(10, 15, 2), object(15, 20, 2)}; !slices.Equal(got, want) {
		t.Errorf("objects %v, want %v", got, want)
	}
	if want := []string{"t-0 (AAAAAAAAAAAAAAAAAAAAAA): offsets 2 to 4 are missing"}; !slices.Equal(h.gaps, want) {
		t.Errorf("gaps %q, want %q", h.gaps, want)
	}
}

// Group offsets are limited to that end, also on nodes without the log.
func TestAddedMarkerKeepsTheEndOfItsLog(t *testing.T) {
	t.Parallel()
	for end, want := range map[kafkaproto.Offset][]kafkaproto.Offset{10: {10}, 20: {10, 19}} { // the second has an accepted gap
		r := &restore{outcomes: newOutcomes(0)}
		l := &restoredLog{history: &history{end: end}, next: 10, markers: map[kafkaproto.ProducerID]markerTimes{}}
		batches, err := r.lastBatches(l, []log.ProducerState{{ID: 7, TxnStart: 5}}, 1)
		var got []kafkaproto.Offset
		for _, b := range batches {
			got = append(got, b.BaseOffset())
		}
		if err != nil || !slices.Equal(got, want) || l.end != end {
			t.Errorf("end %d became %d, with batches at %v: %v", end, l.end, got, err)
		}
	}
}
