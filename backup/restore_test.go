package backup

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/tier"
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
