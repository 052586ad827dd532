package main

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestManyNodesGoThroughAllSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("starts the binary a dozen times")
	}
	if runtime.GOOS != "linux" {
		t.Skip("no /proc")
	}
	s, log := testSettings(t)
	s.streambus = built(t, s, "cmd/streambus")
	if err := s.manyNodes(t.Context(), "5", manyNodesPlan{partitionsPerNode: 2, sample: 100 * time.Millisecond}); err != nil {
		t.Fatal(err, log)
	}
	if table, err := os.ReadFile(s.out); err != nil || !strings.HasSuffix(string(table), "| Lost records | 0 |\n") {
		t.Errorf("%v\n%s", err, table)
	}
	if left, err := os.ReadDir(s.dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestMissingAndReplacedRecordsAreLost(t *testing.T) {
	p := topicPartition{"t", 0}
	acknowledged := []storedRecord{{p, 0, "kept"}, {p, 1, "replaced"}, {p, 2, "truncated"}}
	stored := map[storedRecord]bool{{p, 0, "kept"}: true, {p, 1, "other"}: true, {topicPartition{"t", 1}, 2, "truncated"}: true}
	if lost := lostRecords(acknowledged, stored); !slices.Equal(lost, acknowledged[1:]) {
		t.Errorf("lost: %v", lost)
	}
}
