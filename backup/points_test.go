package backup

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// pointStore has the backup of a cluster with brokers 1 and 2, and no topics.
type pointStore struct {
	*testing.T
	bucket *objstore.Mem
	store  *objstore.Store
	image  *controller.Image
}

func newPointStore(t *testing.T) *pointStore {
	s := &pointStore{T: t, bucket: objstore.NewMem(env.System().Clock)}
	s.store = s.bucket.Store("", objstore.Options{Env: env.System(), Attempts: 1})
	var err error
	s.image, _, err = controller.NewImage().Replay([]controller.Event{
		&controller.ClusterCreated{ClusterID: "C"},
		&controller.BrokerRegistered{Broker: controller.Broker{ID: 1, Epoch: 1}},
		&controller.BrokerRegistered{Broker: controller.Broker{ID: 2, Epoch: 2}},
	})
	s.check(err)
	return s
}

func (s *pointStore) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func onDay(n int) kafkaproto.Timestamp { return millis(time.Duration(n) * 24 * time.Hour) }

// rounds writes the metadata, and a round of some nodes on each day of a range.
func (s *pointStore) rounds(root string, first, last int, nodes ...int32) {
	data, err := encodeMetadata(s.image, nil)
	s.check(err)
	s.bucket.Poke(root+metadataFolder+timeName(onDay(first)), data)
	s.bucket.Poke(clustersFolder+root, []byte("\n"))
	for day := first; day <= last; day++ {
		for _, node := range nodes {
			s.round(root, day, node, roundSummary{metadata: onDay(first), oldest: onDay(day)}.piece())
		}
	}
}

func (s *pointStore) round(root string, day int, node int32, pieces ...piece) {
	data, err := (&builder{pieces: pieces}).bytes(nil)
	s.check(err)
	s.bucket.Poke(chunkName(root, onDay(day), node, 0, true), data)
}

func (s *pointStore) options() Options {
	return Options{
		Env: env.System(), Store: s.store, Leads: func() bool { return true }, Image: func() *controller.Image { return s.image }, Whole: time.Hour, Keep: time.Hour,
	}
}

func (s *pointStore) verify() Verified {
	v, err := VerifyAll(s.Context(), s.store, nil, true, func(int64) {})
	s.check(err)
	return v
}

func TestRoundsWithoutRestorePoints(t *testing.T) { bubble.Test(t, testRoundsWithoutRestorePoints) }

func testRoundsWithoutRestorePoints(t *testing.T) {
	var incomplete piece
	incomplete.setKind(kindIncomplete)
	for cause, breakRound := range map[string]func(s *pointStore, day int){
		"brokers [2] are missing": func(s *pointStore, day int) { s.bucket.Poke(chunkName("C", onDay(day), 2, 0, true), nil) },
		"node 2 is corrupt":       func(s *pointStore, day int) { s.bucket.Poke(chunkName("C", onDay(day), 2, 0, true), []byte("x")) },
		"broker 2 cannot read":    func(s *pointStore, day int) { s.round("C", day, 2, incomplete) },
		"has not backed up the metadata": func(s *pointStore, day int) {
			s.round("C", day, 1, roundSummary{oldest: onDay(day)}.piece())
			s.round("C", day, 2, roundSummary{oldest: onDay(day)}.piece())
		},
	} {
		s := newPointStore(t)
		s.rounds("C", 1, 29, 1, 2)
		s.rounds("C", 30, 70, 1, 2)
		for day := 31; day <= 70; day++ {
			breakRound(s, day)
		}
		s.sweep(onDay(70), true)
		if names := s.bucket.Names(""); slices.Contains(names, chunkName("C", onDay(1), 1, 0, true)) {
			t.Errorf("%s: the sweep has kept the first round", cause)
		}
		watcher := pointWatcher{o: s.options()}
		for range 2 {
			s.check(watcher.check(t.Context(), timeOf(onDay(71))))
			if watcher.newest != onDay(30) || !strings.Contains(watcher.cause, cause) {
				t.Errorf("%s: the newest point is of day %d, because %q", cause, watcher.newest/onDay(1), watcher.cause)
			}
		}
		for day := 71; day <= 72; day++ { // the second listing does not include the metadata
			for node := range int32(2) {
				s.round("C", day, node+1, roundSummary{metadata: onDay(30)}.piece())
			}
			s.check(watcher.check(t.Context(), timeOf(onDay(day)+1)))
			if watcher.newest != onDay(day) || watcher.cause != "" {
				t.Errorf("%s: on day %d the newest point is of day %d, because %q", cause, day, watcher.newest/onDay(1), watcher.cause)
			}
		}
	}
}

func TestVerifyFailsWhenRestorePointsStop(t *testing.T) {
	bubble.Test(t, testVerifyFailsWhenRestorePointsStop)
}

func testVerifyFailsWhenRestorePointsStop(t *testing.T) {
	s := newPointStore(t)
	s.rounds("C", 1, 3, 1, 2)
	s.rounds("C", 4, 4, 1)
	if v := s.verify(); len(v.Problems)+len(v.Warnings) > 0 || len(v.Newest) != 1 || !v.Newest[0].At.Equal(timeOf(onDay(3))) {
		t.Errorf("with a round in progress: %+v", v)
	}
	s.rounds("C", 5, 6, 1)
	if v := s.verify(); len(v.Problems) != 1 || !strings.Contains(v.Problems[0], "brokers [2] are missing") {
		t.Errorf("%+v", v)
	}
}

func TestDefaultTimelineIsNeverGuessed(t *testing.T) {
	bubble.Test(t, testDefaultTimelineIsNeverGuessed)
}

func testDefaultTimelineIsNeverGuessed(t *testing.T) {
	const child, ambiguous = "0123456789abcdef", ""
	for name, c := range map[string]struct {
		parentUntil, heartbeat, childUntil, at int // days; the child forks on day 3, and its backup begins on day 5
		want                                   string
	}{
		"the parent was lost":                {3, 3, 6, 0, child},
		"the parent outlives the child":      {9, 9, 6, 0, ambiguous},
		"the parent has later points":        {4, 4, 6, 0, ambiguous},
		"the parent runs without its backup": {3, 9, 6, 0, ambiguous},
		"before the child began":             {9, 9, 6, 4, timeline.Initial},
		"a drill without a backup":           {9, 9, 0, 0, timeline.Initial},
		"the child has no round yet":         {9, 9, 4, 0, ambiguous},
		"a restore is repeated":              {3, 3, 4, 0, timeline.Initial},
	} {
		s := newPointStore(t)
		s.rounds("C", 1, c.parentUntil, 1, 2)
		if c.childUntil > 0 {
			s.rounds("C."+child, 5, c.childUntil, 1, 2)
		}
		s.check(timeline.Write(t.Context(), s.store, timeline.Descriptor{Cluster: "C", ID: timeline.Initial, Heartbeat: timeOf(onDay(c.heartbeat))}))
		s.check(timeline.Write(t.Context(), s.store, timeline.Descriptor{Cluster: "C", ID: child, Ancestors: []string{timeline.Initial}, ForkedAt: timeOf(onDay(3))}))
		var sel Selection
		if c.at > 0 {
			sel.At = timeOf(onDay(c.at))
		}
		got, err := Open(t.Context(), s.store, sel, nil)
		if err == nil && got.Timeline != c.want || err != nil && (c.want != ambiguous || !errors.Is(err, ErrAmbiguous)) {
			t.Errorf("%s: error %v, want timeline %q", name, err, c.want)
		}
	}
}

func TestRestoreNeedsAChoiceDuringTakeOver(t *testing.T) {
	bubble.Test(t, testRestoreNeedsAChoiceDuringTakeOver)
}

func testRestoreNeedsAChoiceDuringTakeOver(t *testing.T) {
	s := newPointStore(t)
	s.rounds("C", 1, 5, 1, 2)
	s.check(timeline.Write(t.Context(), s.store, timeline.Descriptor{
		Cluster: "C", ID: "0123456789abcdef", Ancestors: []string{timeline.Initial}, ForkedAt: timeOf(onDay(3)), Heartbeat: timeOf(onDay(6)), TakingOver: true,
	}))
	if _, err := Open(t.Context(), s.store, Selection{}, nil); !errors.Is(err, ErrAmbiguous) {
		t.Errorf("the other cluster's rounds are the default: %v", err)
	}
	_, err := Open(t.Context(), s.store, Selection{At: timeOf(onDay(3))}, nil)
	s.check(err)
}

func TestRetirementIsLocalToAStore(t *testing.T) { bubble.Test(t, testRetirementIsLocalToAStore) }

func testRetirementIsLocalToAStore(t *testing.T) {
	first, second := newPointStore(t), newPointStore(t)
	first.rounds("C", 1, 3, 1, 2)
	retire := RetireOptions{Timeline: timeline.Initial, SilentSince: time.Now().Add(time.Hour)}
	for range 2 {
		_, err := Copy(t.Context(), first.store, second.store, func(int64) {})
		first.check(err)
		_, _, err = Retire(t.Context(), first.store, retire)
		first.check(err)
	}
	if v := second.verify(); len(v.Problems) > 0 || v.Chunks != 6 {
		t.Errorf("the copy: %+v", v)
	}
	if err := Unretire(t.Context(), first.store, retire); err == nil {
		t.Error("the retirement of a deleted backup was revoked")
	}

	// Release 0.3.0 copied the retirement.
	second.bucket.Poke(timeline.Folder+"C", first.bucket.Peek(timeline.Folder+"C"))
	if _, err := Open(t.Context(), second.store, Selection{}, nil); err == nil || !strings.Contains(err.Error(), "--undo") || len(second.verify().Problems) != 1 {
		t.Errorf("a retired copy: %v, %+v", err, second.verify())
	}
	second.check(Unretire(t.Context(), second.store, retire))
	_, err := Open(t.Context(), second.store, Selection{}, nil)
	second.check(err)
}

func TestSummaryPassesOverARoundThatLacksRecords(t *testing.T) {
	t.Parallel()
	s := newPointStore(t)
	s.rounds("C", 1, 2, 1, 2)
	overtaken := piece{Whole: true}
	overtaken.setKind(kindIncomplete)
	for _, c := range []struct{ spoiled, newest, omissions int }{{2, 1, 1}, {1, 2, 2}} {
		s.round("C", c.spoiled, 2, overtaken, roundSummary{oldest: onDay(c.spoiled)}.piece())
		catalog, err := Open(t.Context(), s.store, Selection{}, nil)
		s.check(err)
		got, err := catalog.Summary(t.Context())
		if err != nil || !got.Newest.Equal(timeOf(onDay(c.newest))) || len(got.Omissions) != c.omissions {
			t.Errorf("with an incomplete round on day %d: %+v, %v", c.spoiled, got, err)
		}
	}
}
