package brokerepoch

import "testing"

type noteMap map[string]string

func (m noteMap) Note(key string) string { return m[key] }

func (m noteMap) SetNote(key, value string) error {
	m[key] = value
	return nil
}

func TestOnlyAKnownPageCacheKeepsTheWritesOfACrash(t *testing.T) {
	incarnation := [16]byte{1}
	nothing := func(Notes) error { return nil }
	for name, c := range map[string]struct {
		before, after string // the cache IDs
		then          func(Notes) error
		clean, lost   bool
	}{
		"killed":               {before: "a", after: "a", then: nothing},
		"power failure":        {before: "a", after: "b", then: nothing, lost: true},
		"unknown file system":  {then: nothing, lost: true},
		"failed sync":          {before: "a", after: "a", then: Notes.DistrustCache, lost: true},
		"stopped and rebooted": {before: "a", after: "b", then: func(n Notes) error { return n.StoreEpoch(7, true) }, clean: true},
		"an older release ran": {before: "a", after: "a", then: func(n Notes) error { return n.storeEpoch(8, false) }, lost: true},
		"registration was cut": {before: "a", after: "a", then: func(n Notes) error { return n.CompleteRegistration(8, incarnation) }, lost: true},
		// That start has closed the log cleanly.
		"a start failed after a power failure": {before: "a", after: "b", then: nothing, clean: true, lost: true},
	} {
		n := Notes{Dir: noteMap{}, CacheID: c.before}
		for _, err := range []error{n.StoreIncarnation(incarnation), n.StoreEpoch(7, false), c.then(n)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		n.CacheID = c.after
		n.Clean = c.clean
		if lost := n.MayHaveLostWrites(); lost != c.lost {
			t.Errorf("%s: writes may be lost: %v", name, lost)
		}
	}
}

func TestLineageContinuesOnlyAfterAnUnknownRegistration(t *testing.T) {
	noted, other, fresh := [16]byte{1, 15: 1}, [16]byte{2, 15: 2}, [16]byte{3, 15: 3}
	for name, c := range map[string]struct {
		latestEpoch int64
		latest      [16]byte
		continues   bool
	}{
		"it may still be committed": {7, other, true},
		"it is the latest":          {7, noted, false},
		"a snapshot":                {8, other, false},
	} {
		n := Notes{Dir: noteMap{}}
		for _, err := range []error{n.StoreEpoch(7, false), n.StoreIncarnation(noted)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := n.ContinueLineage(fresh, c.latestEpoch, c.latest); SameLineage(got, noted) != c.continues || got[0] != fresh[0] {
			t.Errorf("%s: %v", name, got)
		}
	}
}
