package iceberg

import (
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestSchemaWaitExpiresOncePerBacklog(t *testing.T) {
	var w schemaWait
	now := time.Unix(1e9, 0)
	for i, round := range []struct {
		allowed          bool
		offset           kafkaproto.Offset
		waiting, backlog bool
	}{
		{true, 0, true, false}, {true, 1, true, false}, {true, 2, true, false}, // each schema arrives in time
		{true, 2, false, true}, // the partition gets no turn
		{false, 3, false, true}, {false, 4, false, false}, {true, 4, false, false},
	} {
		if w.allowed(now) != round.allowed {
			t.Fatalf("round %d: want allowed=%v", i, round.allowed)
		}
		at := position{Offset: round.offset}
		var waiting *partitionPosition
		if round.waiting {
			waiting = &partitionPosition{Position: at}
		}
		w.update(now, []position{at}, waiting, round.backlog)
		now = now.Add(maxSchemaWait / 2)
	}
}
