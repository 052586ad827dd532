package iceberg

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

func TestOnlyOneRestoredClusterTakesATableFromAStoppedWriter(t *testing.T) {
	x := newReplayTest(t)
	const first, second, third = "cluster.1111111111111111", "cluster.2222222222222222", "cluster.3333333333333333"
	running := map[string]bool{"cluster": true, first: true}
	expect := func(problem string, lineage ...string) {
		t.Helper()
		writes := 0
		s := x.newCommitter(func(context.Context) error { writes++; return nil }).s
		s.lineage = lineage
		s.o.Warehouse.checkStopped = func(_ context.Context, root string) error {
			if running[root] {
				return errors.New("running")
			}
			return nil
		}
		_, err := s.becomeWriter(t.Context(), x.topic.table, x.topic.Topic, 0)
		if (err == nil) != (problem == "") || err != nil && (writes > 0 || !strings.Contains(err.Error(), problem)) {
			t.Fatalf("%s: %v after %d writes, want %q", lineage[0], err, writes, problem)
		}
	}
	expect("timeline initial: running", first, "cluster")
	running["cluster"] = false
	expect("", first, "cluster")
	expect("", first, "cluster")
	expect("--timeline 1111111111111111", second, "cluster")
	expect("timeline 1111111111111111: running", third, first, "cluster")
	running[first] = false
	expect("", third, first, "cluster")

	original := x.newCommitter(func(context.Context) error {
		t.Error("the original writes")
		return nil
	})
	if _, err := x.replay(original); err == nil || !strings.Contains(err.Error(), "belongs to another cluster") {
		t.Errorf("a round of the original: %v", err)
	}
}

func TestTakenOverTableKeepsFilesThatAReplayMayNeed(t *testing.T) {
	x := newReplayTest(t)
	x.topic.state = controller.IcebergState{TakenOver: true}
	c := x.newCommitter(nil)
	row := spec.DataFile{Bytes: 3}
	var err error
	row.Path, err = c.s.o.Warehouse.tables.PutData(t.Context(), x.topic.table, strings.NewReader("row"))
	x.check(err)
	x.check(c.open(t.Context(), x.topic))
	for _, settled := range []bool{false, true} {
		for range 3 {
			x.env.Clock.(*env.FakeClock).Advance(2 * time.Hour)
			r := x.newRound(c)
			r.replaySettled = settled
			x.check(c.maintain(t.Context(), r))
		}
		if err := c.s.o.Warehouse.tables.CheckData(t.Context(), x.topic.table, row); (err != nil) != settled {
			t.Errorf("the dead-letter table was read: %t; the file: %v", settled, err)
		}
	}
}

func TestTakeOverGivesUpPartitionsThatTheRestoreLacks(t *testing.T) {
	p := progress{Positions: []position{{Offset: 5}, {Offset: 7}}}
	p.handOver("child", 1, false, time.Time{})
	gap := icebergstatus.Gap{Kind: icebergstatus.Truncated, Partition: 1, To: 7}
	if !p.Positions[0].Restored || p.Positions[1].Offset != kafkaproto.NoOffset || len(p.Gaps) != 1 || p.Gaps[0] != gap {
		t.Errorf("got %+v", p)
	}
}
