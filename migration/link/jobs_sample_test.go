package link

import (
	"testing"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
)

func TestMirrorThatWaitsForItsTurnAdvances(t *testing.T) {
	for name, test := range map[string]struct {
		bytes             int64 // of other mirrors, in each response
		fails, progresses bool
	}{
		"others fill the responses": {bytes: 1 << 20, progresses: true},
		"the responses are empty":   {},
		"it fails in each response": {bytes: 1 << 20, fails: true},
	} {
		var id kafkaproto.TopicPartition
		f := new(fetcher)
		m := &mirror{fetcher: f, copiedEnd: 10, sourceEnd: 100}
		c := &copier{mirrors: map[kafkaproto.TopicPartition]*mirror{id: m}}
		seen := map[int64]bool{}
		for range 10 {
			if test.fails {
				m.assignedAt = f.responses
			}
			f.responses++
			f.received += test.bytes
			var sample jobs.Sample
			c.completeSample(id, m.Mirror, &sample)
			seen[sample.Progress] = true
			if sample.Backlog != 90 {
				t.Errorf("%s: backlog %d", name, sample.Backlog)
			}
		}
		if (len(seen) > 1) != test.progresses {
			t.Errorf("%s: progress %v", name, seen)
		}
	}
}
