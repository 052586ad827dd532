package leaderepoch

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestEndOfKnownAndUnknownEpochs(t *testing.T) {
	table := Table{{2, 10}, {5, 20}}
	for requested, want := range map[kafkaproto.LeaderEpoch]Entry{-1: {-1, -1}, 1: {1, 10}, 2: {2, 20}, 4: {2, 20}, 5: {5, 30}, 6: {-1, -1}} {
		if epoch, end := table.End(requested, 30); epoch != want.Epoch || end != want.Start {
			t.Errorf("epoch %d: got %d and %d, want %v", requested, epoch, end, want)
		}
	}
}

func TestChangesLeaveTheOriginalTable(t *testing.T) {
	table := Table{{2, 10}, {5, 20}}
	for name, c := range map[string]struct{ got, want Table }{
		"same epoch":       {table.Assign(5, 25), table},
		"same offset":      {table.Assign(6, 20), Table{{2, 10}, {6, 20}}},
		"truncation":       {table.Truncate(20).Assign(3, 15), Table{{2, 10}, {3, 15}}},
		"log start offset": {table.Advance(22), Table{{5, 22}}},
		"original":         {table, Table{{2, 10}, {5, 20}}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}
