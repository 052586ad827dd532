package health

import (
	"strings"
	"testing"
	"time"
)

// measured returns the offset of a clock that is ahead by skew, if the request and the response take the given times.
func measured(skew, request, response time.Duration) ClockOffset {
	const collection = 2 * time.Second
	before := time.Unix(1e9, 0)
	received := before.Add(request + skew)
	o, _ := ClockReading{received, received.Add(collection)}.Offset(before, before.Add(request+collection+response))
	return o
}

func TestClockSkew(t *testing.T) {
	const s = time.Second
	exact := func(skew time.Duration) ClockOffset { return measured(skew, 0, 0) }
	for name, test := range map[string]struct {
		offsets map[int32]ClockOffset
		want    string
	}{
		"at the limit":              {map[int32]ClockOffset{1: {}, 2: exact(s), 3: exact(s / 2)}, ""},
		"delays in both directions": {map[int32]ClockOffset{1: {}, 2: measured(0, 60*s, 0), 3: measured(0, 0, 60*s)}, ""},
		"no other node has a time":  {map[int32]ClockOffset{1: {}}, ""},
		"one ahead, with latency": {map[int32]ClockOffset{1: {}, 2: measured(0, s/2, s/2), 3: measured(5*s, s/2, s/2)},
			"node 3: its clock is at least 4.5s ahead of node 1's, and differs from 2 of 2 other nodes"},
		"the collecting node is behind": {map[int32]ClockOffset{1: {}, 2: exact(60 * s), 3: exact(60 * s)},
			"node 1: its clock is at least 1m0s behind node 2's, and differs from 2 of 2 other nodes"},
		"no majority": {map[int32]ClockOffset{1: {}, 3: exact(2 * s)},
			"node 1: its clock is at least 2s behind node 3's, and differs from 1 of 1 other nodes; " +
				"node 3: its clock is at least 2s ahead of node 1's, and differs from 1 of 1 other nodes"},
	} {
		c := healthyCluster()
		c.ClockOffsets = test.offsets
		var got []string
		for _, f := range Evaluate(c, Options{}).Findings {
			for _, o := range f.Objects {
				got = append(got, o.String())
			}
		}
		if strings.Join(got, "; ") != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
