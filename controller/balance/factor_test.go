package balance

import (
	"slices"
	"testing"
)

func TestReplicationFactor(t *testing.T) {
	t.Parallel()
	brokers := []Broker{{ID: 1, Rack: "a"}, {ID: 2, Rack: "a"}, {ID: 3, Rack: "b"}, {ID: 4, Rack: "c", Down: true}, {ID: 5, Rack: "d", Drained: true}}
	for name, test := range map[string]struct {
		from, want []int32 // want nil: an error
		factor     int
	}{
		"adds another rack":     {[]int32{1}, []int32{1, 3}, 2},
		"keeps both racks":      {[]int32{1, 3, 2}, []int32{1, 3}, 2},
		"keeps the leader":      {[]int32{2, 1, 3}, []int32{2}, 1},
		"removes a dead broker": {[]int32{4, 1, 2}, []int32{1, 2}, 2},
		"too few brokers":       {[]int32{1}, nil, 4},
	} {
		c := Cluster{brokers, []Partition{{Topic: "t", Replicas: test.from}, {Topic: "other", Replicas: []int32{3}}}}
		moves, err := ReplicationFactor(c, "t", test.factor)
		if (err != nil) != (test.want == nil) || err == nil && (len(moves) != 1 || !slices.Equal(moves[0].To, test.want)) {
			t.Errorf("%s: %v, %v", name, moves, err)
		}
	}
}
