package replication

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestNearestReplica(t *testing.T) {
	a := Assignment{Epoch: 1, Replicas: []int32{1, 2, 3, 4, 5, 6}, ISR: []int32{1, 2, 3, 5, 6}}
	l := Lead(Start{Self: 1, Assignment: a, Positions: Ends{100, 100}.buffered(), Next: 100})
	for id, end := range map[int32]kafkaproto.Offset{2: 80, 3: 90, 4: 100, 5: 100, 6: 100} {
		l.ReportPositions(id, Ends{end, end}.buffered())
		l.ReportOffer(id, Offer{Serves: id != 5, From: 10 * kafkaproto.Offset(id)})
	}
	l.Forget(6)
	l.Assign(a) // keeps the known positions
	for _, c := range []struct {
		name   string
		offset kafkaproto.Offset
		near   []int32
		want   int32 // 0: the leader
	}{
		{"the leader comes first", 70, []int32{1, 2}, 0},
		{"no replica is near", 70, nil, 0},
		{"the longest log", 70, []int32{2, 3}, 3},
		{"the only one whose disk has it", 25, []int32{2, 3}, 2},
		{"at the end of its log", 80, []int32{2}, 2},
		{"past the end of its log", 81, []int32{2}, 0},
		{"not in sync", 70, []int32{4}, 0},
		{"serves no consumers", 70, []int32{5}, 0},
		{"has restarted", 70, []int32{6}, 0},
	} {
		if got, ok := l.Nearest(c.offset, func(id int32) bool { return slices.Contains(c.near, id) }); got != c.want || ok != (c.want != 0) {
			t.Errorf("%s: %d, %v; want %d", c.name, got, ok, c.want)
		}
	}
}
