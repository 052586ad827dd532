package replicacheck

import (
	"testing"

	"github.com/streambus/streambus/config"
)

func TestBackgroundRateRisesWithTheDataUnlessItIsSet(t *testing.T) {
	const halfWeek = 7 * 24 * 3600 / 2
	for _, c := range []struct {
		set         []string
		bytes, want int64
	}{
		{nil, 1e9, 4 << 20},
		{nil, 50e6 * halfWeek, 50e6},
		{[]string{"replica.verify.interval.ms=1000"}, 1e9, 4 << 20},
		{[]string{"replica.verify.interval.ms=1209600000"}, 50e6 * halfWeek, 25e6},
		{[]string{rateKey + "=4194304"}, 50e6 * halfWeek, 4 << 20},
	} {
		cfg, _, err := config.Load(config.Sources{Set: c.set})
		if err != nil {
			t.Fatal(err)
		}
		if got := backgroundRate(cfg, c.bytes); got != c.want {
			t.Errorf("%d bytes with %v: %d per second, want %d", c.bytes, c.set, got, c.want)
		}
	}
}
