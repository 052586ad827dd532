package health

import (
	"strings"
	"testing"
)

func TestLeaderlessPartitionNamesWhatItWaitsFor(t *testing.T) {
	for name, c := range map[string]struct {
		partition Partition
		detail    string
		unproven  bool
		remedies  []string
	}{
		"out of sync": {Partition{Awaited: []int32{3}},
			"waits for broker 3: the others left the ISR earlier, or may have lost records", false, []string{remedyStart, remedyUnclean}},
		"crashed": {Partition{Awaited: []int32{2}, Unproven: []int32{1}},
			"waits for broker 2: broker 1 crashed while in sync, which looks the same as a restored snapshot, so it needs a second log",
			true, []string{remedyStart, remedyTrust, remedyUnclean}},
		"crashed and down again": {Partition{Awaited: []int32{1, 2}, Unproven: []int32{1}}, "waits for brokers [1 2]", false, []string{remedyStart, remedyUnclean}},
		"snapshot": {Partition{Awaited: []int32{2}, Unproven: []int32{1}, Stale: []int32{1}},
			"waits for broker 2: broker 1 started from an older copy of the disk or discarded corrupt records, and is never trusted", true, []string{remedyStart, remedyUnclean}},
		"empty disk of a protector": {Partition{Unproven: []int32{1, 2}, Wait: Wait{Reason: WaitSyncedLog, Lost: []int32{3}}},
			"waits for the lost log of broker 3: brokers [1 2] crashed and may lack unsynced records", true, []string{remedyRemount, remedyUnclean}},
		"last leader": {Partition{Awaited: []int32{3}, Wait: Wait{Reason: WaitLastLeader, Temporary: true}},
			"waits temporarily for broker 3: it may have led last, and have acks=1 records that the others lack", false, []string{remedyStart, remedyWait}},
	} {
		c.partition.Replicas = []int32{1, 2, 3}
		fs := newFindings(Options{})
		fs.checkLeaderless(&Topic{Name: "t"}, &c.partition, nil)
		f := fs.byCheck[partitionOffline]
		if f.Objects[0].Detail != "replicas [1 2 3], "+c.detail || f.NextStep != strings.Join(c.remedies, ". ") || (fs.byCheck[replicaUnproven] != nil) != c.unproven {
			t.Errorf("%s: %+v, and replica_unproven is %+v", name, f, fs.byCheck[replicaUnproven])
		}
	}
}
