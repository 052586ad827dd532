package backup

// A verification needs no cluster, so it leaves its result in the store, where the health report finds it. The record has only counts, because
// problems may name topics, and it is not encrypted. It is outside the timeline's root, where a write would count as activity of the cluster.

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

const verifyRecordVersion = 1

func verifyRecordName(root string) string { return "verified-" + root + ".json" }

// verifyRecord is the stored form of health.StoreVerification (docs/format/README.md).
type verifyRecord struct {
	Version int       `json:"version"`
	Shallow verifyRun `json:"shallow,omitzero"`
	Deep    verifyRun `json:"deep,omitzero"`
	// HadBackup is set once a run has found a restore point. From then on, the lack of one is a problem.
	HadBackup bool `json:"hadBackup,omitempty"`
}

type verifyRun struct {
	Ended         time.Time      `json:"ended"`
	RestorePoint  time.Time      `json:"restorePoint,omitzero"`
	TopicProblems map[string]int `json:"topicProblems,omitempty"` // by storage id in hex
	OtherProblems int            `json:"otherProblems,omitempty"`
}

func (r verifyRun) failed() bool { return r.OtherProblems > 0 || len(r.TopicProblems) > 0 }

// add replaces the runs that a new one covers. A clean run does not cover problems that were found while it ran, because it may have
// read those objects before they were damaged.
func (r *verifyRecord) add(run verifyRun, started time.Time, deep bool) {
	replace := func(old *verifyRun, with verifyRun) {
		concurrent := old.Ended.After(started) && !old.Ended.After(run.Ended) // a time in the future is from a wrong clock
		if run.failed() || !old.failed() || !concurrent {
			*old = with
		}
	}
	if deep {
		replace(&r.Deep, run)
		replace(&r.Shallow, verifyRun{})
	} else {
		replace(&r.Shallow, run)
	}
}

// backupOutcome is one timeline's part of a Verified.
type backupOutcome struct {
	problems     int
	restorePoint time.Time
	inconclusive error // why the outcome must not replace an earlier one
}

// Record stores the result of a complete VerifyAll for each timeline that is not retired. objectProblems are those of the tiered and WAL
// objects, which begin with an object's name. The error names the timelines whose result was not stored.
func (v Verified) Record(ctx context.Context, s *objstore.Store, objectProblems []string, deep bool, started, ended time.Time) error {
	roots, err := timeline.Roots(ctx, s, timeline.Folder, "")
	if err != nil {
		return err
	}
	for root := range v.outcomes {
		roots = append(roots, root)
	}
	slices.Sort(roots)
	var errs []error
	for _, root := range slices.Compact(roots) {
		d, err := timeline.Read(ctx, s, root)
		if strings.Contains(root, "/") || err == nil && d.Retired {
			continue
		}
		outcome := v.outcomes[root]
		if v.Empty && outcome.inconclusive == nil {
			outcome.inconclusive = errNothingVerified
		}
		run := verifyRun{Ended: ended.UTC(), RestorePoint: outcome.restorePoint.UTC(), OtherProblems: outcome.problems}
		run.count(root, objectProblems)
		if err != nil {
			run.OtherProblems = max(run.OtherProblems, 1)
		}
		errs = append(errs, updateVerifyRecord(ctx, s, root, func(r *verifyRecord) error {
			if d.Heartbeat.IsZero() && run.RestorePoint.IsZero() && !r.HadBackup { // the URL may be wrong
				return errors.New("it is not a cluster's timeline")
			}
			return r.apply(run, outcome.inconclusive, started, deep)
		}))
	}
	return errors.Join(errs...)
}

var errNothingVerified = errors.New("it has no restore point")

// apply adds a run, or returns why it does not count. An inconclusive run can add problems, but clears none.
func (r *verifyRecord) apply(run verifyRun, inconclusive error, started time.Time, deep bool) error {
	if !run.RestorePoint.IsZero() {
		r.HadBackup = true
	} else if r.HadBackup && !errors.Is(inconclusive, ErrKey) {
		run.OtherProblems = max(run.OtherProblems, 1)
	}
	last := &r.Shallow
	if deep {
		last = &r.Deep
	}
	switch {
	case inconclusive == nil:
		r.add(run, started, deep)
	case run.failed() && !last.failed():
		*last = run
	default:
		return inconclusive
	}
	return nil
}

// count adds the problems of the objects below a root.
func (r *verifyRun) count(root string, problems []string) {
	r.TopicProblems = map[string]int{}
	for _, problem := range problems {
		if rest, ok := strings.CutPrefix(problem, root+"/"+tier.LogFolder); ok {
			topic, _, _ := strings.Cut(rest, "/")
			r.TopicProblems[topic]++
		} else if strings.HasPrefix(problem, root+"/") {
			r.OtherProblems++
		}
	}
}

// updateVerifyRecord replaces a corrupt record, and starts over if another verification writes first.
func updateVerifyRecord(ctx context.Context, s *objstore.Store, root string, change func(*verifyRecord) error) error {
	const maxAttempts = 5
	for attempt := 1; ; attempt++ {
		r, version, err := readVerifyRecord(ctx, s, root)
		if err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
		r.Version = verifyRecordVersion
		err = change(&r)
		if err != nil {
			return fmt.Errorf("%s: %w", root, err)
		}
		data, err := json.Marshal(r)
		if err != nil {
			return err
		}
		_, err = s.Put(ctx, verifyRecordName(root), bytes.NewReader(data), version)
		if !errors.Is(err, objstore.ErrConflict) || attempt == maxAttempts {
			return err
		}
	}
}

func readVerifyRecord(ctx context.Context, s *objstore.Store, root string) (r verifyRecord, _ objstore.Version, _ error) {
	var data bytes.Buffer
	name := verifyRecordName(root)
	o, err := s.Get(ctx, name, 0, -1, &data)
	if err != nil {
		return r, objstore.Absent, ignoreNotFound(err)
	}
	err = json.Unmarshal(data.Bytes(), &r)
	switch {
	case r.Version > verifyRecordVersion:
		return verifyRecord{}, o.Version, fmt.Errorf("%s: %w", name, ErrNewer)
	case err != nil || r.Version != verifyRecordVersion:
		return verifyRecord{}, o.Version, fmt.Errorf("%s: %w; run `streambus backup verify URL --deep` to replace it", name, ErrDamaged)
	}
	return r, o.Version, nil
}

// LastVerification returns the results that Verified.Record has stored for a cluster's timeline, without the problems of deleted topics.
func LastVerification(ctx context.Context, s *objstore.Store, image *controller.Image) (health.StoreVerification, error) {
	r, _, err := readVerifyRecord(ctx, s, timeline.Root(image.ClusterID(), image.Timeline().ID))
	return health.StoreVerification{Shallow: r.Shallow.named(image), Deep: r.Deep.named(image)}, err
}

func (r verifyRun) named(image *controller.Image) health.StoreRun {
	run := health.StoreRun(r)
	if len(r.TopicProblems) == 0 {
		return run
	}
	run.TopicProblems = map[string]int{}
	for t := range image.Topics() {
		id := timeline.StorageID(kafkaproto.TopicPartition{Topic: t.ID}, image.Generation(t.ID))
		if count := r.TopicProblems[hex.EncodeToString(id.Topic[:])]; count > 0 {
			run.TopicProblems[t.Name] = count
		}
	}
	return run
}
