package iceberg

import (
	"testing"
	"time"
)

func TestSchemaWaitExpiresOncePerBacklog(t *testing.T) {
	var w schemaWait
	now := time.Unix(1e9, 0)
	for i, round := range []struct{ allowed, waiting, backlog bool }{
		{true, true, false}, {true, false, true}, // the schema arrives
		{true, true, false}, {true, true, false}, {false, false, true}, {false, false, false}, // it does not
		{true, false, false},
	} {
		if w.allowed(now) != round.allowed {
			t.Fatalf("round %d: want allowed=%v", i, round.allowed)
		}
		w.update(now, round.waiting, round.backlog)
		now = now.Add(maxSchemaWait / 2)
	}
}
