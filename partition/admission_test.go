package partition

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestWhichWritesALeaderAccepts(t *testing.T) {
	failed := errors.New("the directory has failed")
	// The columns are producers with acks=0, 1 and all, a marker, a coordinator and a mirror.
	writes := [...]write{{fromProducer, 0, -1}, {fromProducer, 1, -1}, {fromProducer, -1, -1}, {fromMarker, -1, -1}, {fromCoordinator, -1, 0}, {fromMirror, 1, 0}}
	all := func(err error) [len(writes)]error { return [...]error{err, err, err, err, err, err} }
	noLease, noMirror := errUnconfirmedLeader, errEpochChanged
	for name, c := range map[string]struct {
		view leaderView
		want [len(writes)]error
	}{
		"serving":                     {leaderView{}, [...]error{nil, nil, nil, nil, nil, noMirror}},
		"not leading":                 {leaderView{state: notLeading, unavailable: failed}, all(failed)},
		"unconfirmed":                 {leaderView{state: unconfirmed, lacksLease: true, hasFollowers: true}, all(noLease)},
		"awaiting the store":          {leaderView{state: awaitingStore}, all(errAwaitingTieredStorage)},
		"rolling back":                {leaderView{state: rollingBack}, all(errImportRollback)},
		"handing over":                {leaderView{state: handingOver}, [...]error{nil, errHeld, errHeld, nil, nil, noMirror}},
		"handing over while resuming": {leaderView{state: handingOver, lacksLease: true, hasFollowers: true}, [...]error{noLease, noLease, errHeld, nil, nil, noLease}},
		"resuming":                    {leaderView{state: resuming, lacksLease: true, hasFollowers: true}, [...]error{noLease, noLease, nil, nil, nil, noLease}},
		"resuming alone":              {leaderView{state: resuming, lacksLease: true}, all(noLease)},
		"going back":                  {leaderView{onlyMarkers: errLinkBack}, [...]error{errLinkBack, errLinkBack, errLinkBack, nil, errLinkBack, errLinkBack}},
		"a mirror":                    {leaderView{mirror: true}, [...]error{ErrMirror, ErrMirror, ErrMirror, ErrMirror, ErrMirror, nil}},
		"the registry's topic":        {leaderView{registryOwned: true}, [...]error{errRegistryOwned, errRegistryOwned, errRegistryOwned, nil, nil, noMirror}},
	} {
		for i, w := range writes {
			if got := decideWrite(c.view, w); got != c.want[i] {
				t.Errorf("%s: %+v gets %v, want %v", name, w, got, c.want[i])
			}
		}
	}
	if got := decideWrite(leaderView{epoch: 1}, write{fromCoordinator, -1, 0}); !errors.Is(got, kafkaproto.ErrFencedLeaderEpoch) {
		t.Errorf("a write in an earlier epoch gets %v", got)
	}
}
