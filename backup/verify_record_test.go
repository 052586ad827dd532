package backup

import (
	"maps"
	"testing"
	"time"
)

func TestCleanVerificationClearsOnlyWhatItCovers(t *testing.T) {
	for name, test := range map[string]struct {
		failedAt                       int64 // the clean run lasts from 10 to 20
		failedDeep, cleanDeep, cleared bool
	}{
		"the same depth": {5, false, false, true},
		"deeper":         {5, false, true, true},
		"shallower":      {5, true, false, false},
		"concurrent":     {15, false, true, false},
		"a wrong clock":  {1e9, true, true, true},
	} {
		var r verifyRecord
		r.add(verifyRun{Ended: time.Unix(test.failedAt, 0), OtherProblems: 1}, time.Unix(0, 0), test.failedDeep)
		r.add(verifyRun{Ended: time.Unix(20, 0)}, time.Unix(10, 0), test.cleanDeep)
		if failed := r.Shallow.failed() || r.Deep.failed(); failed == test.cleared {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestVerificationCountsOnlyTheProblemsOfItsTimeline(t *testing.T) {
	var r verifyRun
	r.count("c", []string{"c/log/ab/0/x: lost", "c/wal/x: corrupt", "c.0123456789abcdef/log/ab/0/x: lost", "d/wal/x: corrupt"})
	if r.OtherProblems != 1 || !maps.Equal(r.TopicProblems, map[string]int{"ab": 1}) {
		t.Errorf("got %+v", r)
	}
}

func TestVanishedBackupFailsVerification(t *testing.T) {
	now := time.Unix(10, 0)
	for _, inconclusive := range []error{nil, errNothingVerified, ErrKey} {
		var r verifyRecord
		_ = r.apply(verifyRun{Ended: now, RestorePoint: now}, nil, now, true)
		err := r.apply(verifyRun{Ended: now}, inconclusive, now, true)
		if r.Deep.failed() == (inconclusive == ErrKey) {
			t.Errorf("%v: got %+v, %v", inconclusive, r, err)
		}
	}
}

func TestVerificationWithoutTheKeyOnlyAddsProblems(t *testing.T) {
	r := verifyRecord{Shallow: verifyRun{OtherProblems: 1}}
	for _, problems := range []int{1, 0} {
		err := r.apply(verifyRun{OtherProblems: problems}, ErrKey, time.Time{}, true)
		if !r.Deep.failed() || !r.Shallow.failed() {
			t.Errorf("got %+v, %v", r, err)
		}
	}
}
