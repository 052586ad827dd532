package health

import "testing"

func TestLeaderlessPartitionNamesWhatItWaitsFor(t *testing.T) {
	for name, c := range map[string]struct {
		partition         Partition
		offline, unproven string
	}{
		"out of sync": {Partition{Awaited: []int32{3}},
			"replicas [1 2 3], waits for broker 3: the others left the ISR earlier, or may have lost unflushed records", ""},
		"crashed": {Partition{Awaited: []int32{2}, Unproven: []int32{1}},
			"replicas [1 2 3], waits for broker 2", "waits for broker 2: broker 1 crashed while in sync, which looks the same as a restored snapshot"},
		"crashed and down again": {Partition{Awaited: []int32{1, 2}, Unproven: []int32{1}}, "replicas [1 2 3], waits for brokers [1 2]", ""},
		"snapshot": {Partition{Unproven: []int32{1}, Stale: []int32{1}},
			"replicas [1 2 3]", "waits for the logs of the other replicas: broker 1 started from an older copy of the disk or discarded corrupt records, and is never trusted"},
	} {
		c.partition.Replicas = []int32{1, 2, 3}
		if offline, unproven := c.partition.offlineDetail(), c.partition.unprovenDetail(); offline != c.offline || unproven != c.unproven {
			t.Errorf("%s: %q and %q, want %q and %q", name, offline, unproven, c.offline, c.unproven)
		}
	}
}
