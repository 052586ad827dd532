package compat

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// TestDeleteRecordsSurvivesFailover: once DeleteRecords returns, no replica eligible for leadership has the records.
func TestDeleteRecordsSurvivesFailover(t *testing.T) {
	parallel(t)
	c := startCluster(t, nil)
	c.createTopic("deleted", 1)
	c.healthy("deleted")
	w := openWire(t, c.node(1).addr)
	for range 10 {
		w.mustProduce(t, "deleted", 0, recordBatch([]byte("x")))
	}
	upTo := kadm.Offsets{}
	upTo.AddOffset("deleted", 0, 7, -1)
	deleted, err := c.admin.DeleteRecords(t.Context(), upTo)
	if err == nil {
		err = deleted.Error()
	}
	if err != nil {
		t.Fatal(err)
	}
	if low := deleted["deleted"][0].LowWatermark; low != 7 {
		t.Errorf("low watermark %d, want 7", low)
	}
	c.node(1).kill9()
	c.awaitTopic("another leader", "deleted", func(s sight) bool { return s.node == 1 || s.err == nil && s.leader[0] > 1 })
	starts, err := c.admin.ListStartOffsets(t.Context(), "deleted")
	if err == nil {
		err = starts.Error()
	}
	if start, _ := starts.Lookup("deleted", 0); err != nil || start.Offset != 7 {
		t.Errorf("after the failover the log starts at %d, want 7: %v", start.Offset, err)
	}
}
