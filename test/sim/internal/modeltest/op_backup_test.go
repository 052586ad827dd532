package modeltest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

const (
	backupInterval = 5 * time.Second // the minimum
	// commitMargin is how long before a restore point a transaction must have ended to be restored for certain. It allows for clock skew.
	commitMargin = 2 * time.Second

	// The ledger has the transactions that race with a restore point. No other operation writes transactions to it or removes its records.
	ledgerTopic    = 98
	ledgerProducer = 98 // and the next, for the other transaction version
)

// restorePoint is the model at a time for which the backup has a restore point.
type restorePoint struct {
	source  backup.Selection
	at      time.Time
	model   model
	tiering map[[16]byte]tiering
	iceberg []int // see icebergTopics
}

// markRestorePoint waits for the backup's next restore point and saves the model for it. With Busy, transactions run across that time.
type markRestorePoint struct {
	Busy   bool `json:",omitempty"`
	Tiered bool `json:",omitempty"` // their topic
}

func (op *markRestorePoint) generate(g *generator) {
	op.Busy = g.oneIn(3)
	op.Tiered = op.Busy && g.oneIn(2)
}

func (op *markRestorePoint) apply(r *run) {
	r.awaitBounce()
	if r.link != nil && r.link.paired {
		r.dropLink() // a restored copy would be a third member of the pair
	}
	if op.Busy && len(r.topic(ledgerTopic).partitions) == 1 {
		(&addPartition{ledgerTopic, []int32{2, 3, 1}}).apply(r)
	}
	if op.Tiered {
		r.setTiering(r.topic(ledgerTopic), evict)
	}
	r.verifyCluster()
	earliest := time.Now().Add(commitMargin)
	point := &restorePoint{source: r.timeline(), tiering: maps.Clone(r.tiering), iceberg: r.icebergTopics()}
	turn := 0
	// A node skips rounds after a slow one.
	r.must("backup progresses", retryFor(*waitTimeout+8*backupInterval, func() error {
		time.Sleep(200 * time.Millisecond)
		if op.Busy {
			turn++
			r.writeLedger(turn)
		}
		if time.Now().Truncate(backupInterval).Before(earliest) {
			return fmt.Errorf("no round has started since %v", earliest)
		}
		var err error
		point.at, err = r.newestRestorable(point.source, earliest)
		return err
	}))
	for n := ledgerProducer; op.Busy && n < ledgerProducer+2; n++ {
		r.endTransaction(r.instance(n), committed)
	}
	point.model = r.fork()
	r.points = append(r.points, point)
	r.log.Info("restore point", "timeline", point.source.Timeline, "at", point.at)
}

// newestRestorable returns the time that a restore would reach now. A round during a leader change is not restorable, but gaps must not persist.
func (r *run) newestRestorable(source backup.Selection, earliest time.Time) (time.Time, error) {
	catalog, newest, err := r.findPoint(source, time.Time{})
	if err != nil {
		return time.Time{}, err
	}
	planned, err := catalog.Restore(r.t.Context(), newest, backup.Target{Env: env.System(), DryRun: true})
	if errors.Is(err, backup.ErrGaps) && newest.At.Sub(earliest) > 3*backupInterval {
		r.failf("restore is complete", "%v", err)
	}
	if err == nil && planned.At.Before(earliest) {
		err = fmt.Errorf("the newest restore point is at %v, want %v or later", planned.At, earliest)
	}
	return planned.At, err
}

// writeLedger completes a producer's transaction in the second partition, and begins its next one in the first.
func (r *run) writeLedger(turn int) {
	producer := ledgerProducer + turn%2
	end := []outcome{committed, committed, aborted}[turn%3]
	(&transact{target: target{ledgerTopic, 1}, Producer: producer, Batches: []string{"b"}, End: end}).apply(r)
	(&transact{target: target{ledgerTopic, 0}, Producer: producer, Batches: []string{"a"}, End: open}).apply(r)
}

// resolveLedger finds out which of the transactions around a restore point were restored. One with a visible record stays in the model, so it
// must be complete. The others count as aborted, and their records may be absent.
func (r *run) resolveLedger(at time.Time) {
	ledger := r.topics[ledgerTopic]
	if ledger == nil {
		return
	}
	visible := map[*transaction]bool{}
	for _, p := range ledger.partitions {
		p.end = 0
		r.await("read_committed reaches the end", func() error {
			leader, err := p.resolve(r.client)
			if err != nil {
				return err
			}
			v, err := r.readFrom(broker(leader), p, readCommitted, readOptions{})
			for _, got := range v.records {
				rec, err := p.observe(got, readCommitted)
				r.must("read_committed matches the model", err)
				visible[rec.txn] = true
			}
			return err
		})
	}
	for _, p := range ledger.partitions {
		for _, rec := range p.records {
			if rec.txn != nil && !visible[rec.txn] && (rec.txn.ended.IsZero() || rec.txn.ended.After(at.Add(-commitMargin))) {
				rec.txn.outcome = aborted
				rec.base = unknownOffset
			}
			if rec.placed() {
				p.end = max(p.end, rec.offset()+1)
			}
		}
	}
}

// restoreTime names a time between a marked restore point and the backup's next round. The point may belong to an abandoned history.
type restoreTime struct {
	Point       int   // modulo the number of marked points
	AfterMillis int64 `json:",omitempty"`
}

func (at *restoreTime) generate(g *generator) {
	*at = restoreTime{g.IntN(12), g.Int64N(backupInterval.Milliseconds())}
}

func (at restoreTime) point(r *run) *restorePoint {
	if len(r.points) == 0 {
		(&markRestorePoint{}).apply(r)
	}
	return r.points[at.Point%len(r.points)]
}

// restoreCopy restores a new cluster, and checks each of its replicas against the model of that time.
func (at restoreTime) restoreCopy(r *run, name string) *run {
	want := at.point(r)
	dir := r.t.TempDir()
	manifest := fmt.Appendf(nil, `{"version":1,"logDirs":%d,"nodes":[{},{},{}]}`, logDirs) // of package embedded, with any free ports
	r.must("restore succeeds", os.WriteFile(filepath.Join(dir, "cluster.json"), manifest, 0o600))
	for _, id := range nodeIDs {
		at.restoreDisks(r, dir, id)
	}
	restored := r.on(r.startSite(name, dir), want.model)
	restored.tiering = maps.Clone(want.tiering)
	for _, t := range restored.topics {
		t.evicted = t.evicted || want.tiering[t.id] != notTiered // a restore leaves tiered records in the store
	}
	restored.restartProducers()
	restored.resolveLedger(want.at)
	restored.verifyCluster()
	restored.restartTables(want.iceberg)
	restored.awaitFullISR()
	restored.withEachLeader(restored.verifyReplicas)
	restored.timeline() // before the next restore adds another
	return restored
}

// restoreDisks restores one node of the cluster in dir.
func (at restoreTime) restoreDisks(r *run, dir string, id int32) {
	want := at.point(r)
	catalog, point, err := r.findPoint(want.source, want.at.Add(time.Duration(at.AfterMillis)*time.Millisecond))
	r.must("restore succeeds", err)
	to := backup.Target{Env: env.System(), NodeID: id, Broker: true}
	for i := range logDirs {
		to.Dirs = append(to.Dirs, filepath.Join(dir, fmt.Sprintf("node-%d/log-%d", id, i+1)))
	}
	result, err := catalog.Restore(r.t.Context(), point, to)
	r.must("restore succeeds", err)
	if len(result.Gaps) > 0 || !result.At.Equal(want.at) {
		r.failf("restore is complete", "node %d is restored to %v, want %v; gaps: %q", id, result.At, want.at, result.Gaps)
	}
}

// restore destroys the cluster. The plan continues on one that is restored from the backup.
type restore struct{ restoreTime }

func (op *restore) apply(r *run) {
	op.point(r)
	r.awaitBounce()
	r.verifyTables()
	r.dropLink()
	r.killAll()
	*r = *op.restoreCopy(r, "restored")
}

// drill restores a copy beside the live cluster, with the same properties. Both write, and then the copy deletes its topics. Neither may
// affect the other.
type drill struct {
	restoreTime
	Backup bool `json:",omitempty"` // both clusters mark a restore point
}

func (op *drill) generate(g *generator) {
	op.restoreTime.generate(g)
	op.Backup = g.oneIn(4)
}

func (op *drill) apply(r *run) {
	restored := op.restoreCopy(r, "drill")
	restored.writeEverywhere()
	r.writeEverywhere()
	restored.verifyCluster()
	if op.Backup {
		(&markRestorePoint{}).apply(r)
		(&markRestorePoint{}).apply(restored)
	}
	restored.verifyTables()
	restored.deleteAllTopics()
	r.verifyCluster()
	restored.killAll()
}

// verifyStore runs the checks of `streambus verify --deep`.
func (r *run) verifyStore() {
	result := func(problems []string, err error) error {
		if len(problems) > 0 {
			time.Sleep(time.Second) // the cluster may be deleting objects; another pass is expensive
			return fmt.Errorf("%q", problems)
		}
		return err
	}
	r.await("tiered storage verifies", func() error {
		found, err := remotelog.Verify(r.t.Context(), r.store.direct, true, func(int64) {})
		return result(found.Problems, err)
	})
	if len(r.points) > 0 {
		r.await("backup verifies", func() error {
			found, err := backup.VerifyAll(r.t.Context(), r.store.direct, nil, true, func(int64) {})
			return result(found.Problems, err)
		})
	}
}

// timeline identifies the cluster's history in the store: the one timeline of its cluster ID that no earlier cluster of the run has.
func (r *run) timeline() backup.Selection {
	if known, ok := r.timelines[r.site]; ok {
		return known
	}
	r.await("each cluster has its own timeline", func() error {
		resp, err := send[*kmsg.DescribeClusterResponse](r.client, anyBroker{}, kmsg.NewPtrDescribeClusterRequest())
		if err != nil {
			return err
		}
		all, err := backup.Timelines(r.t.Context(), r.store.direct, resp.ClusterID)
		for _, taken := range r.timelines {
			all = slices.DeleteFunc(all, func(t backup.Timeline) bool { return taken.Cluster == resp.ClusterID && taken.Timeline == t.ID })
		}
		if err != nil || len(all) != 1 {
			return cmp.Or(err, fmt.Errorf("new timelines: %+v", all))
		}
		r.timelines[r.site] = backup.Selection{Cluster: resp.ClusterID, Timeline: all[0].ID}
		return nil
	})
	return r.timelines[r.site]
}

func (r *run) findPoint(source backup.Selection, upTo time.Time) (*backup.Catalog, backup.Point, error) {
	catalog, err := backup.Open(r.t.Context(), r.store.direct, source, nil)
	if err != nil {
		return nil, backup.Point{}, err
	}
	point, err := catalog.Point(r.t.Context(), upTo)
	return catalog, point, err
}
