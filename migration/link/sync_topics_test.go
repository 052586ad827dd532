package link

import (
	"testing"

	"github.com/streambus/streambus/internal/config"
)

func TestMirrorInASmallClusterLeavesItsFactorToTheController(t *testing.T) {
	for _, c := range []struct {
		set             []string
		source, brokers int
		want            int16
	}{
		{source: 1, brokers: 3, want: 1},
		{source: 3, brokers: 5, want: 3},
		{source: 5, brokers: 4, want: 4},
		{source: 3, brokers: 2, want: -1},
		{source: 3, brokers: 2, want: 2, set: []string{"default.replication.factor=1"}},
	} {
		cfg, _, err := config.Load(config.Sources{Set: c.set})
		if err != nil {
			t.Fatal(err)
		}
		s := source{Service: &Service{Options: Options{Config: cfg}}}
		if got := s.cappedReplicas(c.source, c.brokers); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
