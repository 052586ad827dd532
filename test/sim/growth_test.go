package sim

import "testing"

// Clusters with the default settings grow and shrink between one and four brokers under faults, and lose a disk whenever they have three.
func TestGrownClusterSurvivesTheLossOfOneDisk(t *testing.T) {
	var lostDisks, returnsToOne, acked int
	for seed := range uint64(few(16)) {
		r := run(t, Options{Seed: 5000 + seed, Growth: true})
		lostDisks += r.lostDisks
		returnsToOne += r.returnsToOne
		acked += r.Acked
	}
	if lostDisks < few(16) || returnsToOne == 0 || acked < 500*few(16) {
		t.Errorf("%d disks were lost, %d clusters returned to one broker, and %d records were acknowledged: the seeds show nothing", lostDisks, returnsToOne, acked)
	}
}
