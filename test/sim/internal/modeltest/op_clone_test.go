package modeltest

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore/timeline"
)

// cloneSite names the sites that can reach only their own nodes and the store.
const cloneSite = "clone"

// startClone copies all disks, and starts the copy beside the original with the same properties. The clone writes, deletes records and deletes
// its topics. The original must keep everything.
type startClone struct {
	// First starts the clone while the original is down, so that the original has to take the timeline over.
	First   bool  `json:",omitempty"`
	Percent int64 `json:",omitempty"` // of each partition, for DeleteRecords
}

func (op *startClone) generate(g *generator) {
	*op = startClone{g.oneIn(3), pick[int64](g, 0, 50, 100)}
}

func (op *startClone) apply(r *run) {
	r.startAllNodes()
	r.dropLink() // the clone would be a third member of a pair
	r.awaitFullISR()
	shared := r.timeline()
	r.store.inject(unavailable, 0)
	r.killAll()
	dir := r.cloneDisks()
	copied := time.Now()
	awaitOwner := func() {
		r.await("the first cluster to start owns the timeline", func() error {
			d, err := timeline.Read(r.t.Context(), r.store.direct, timeline.Root(shared.Cluster, shared.Timeline))
			if d.Heartbeat.Before(copied) {
				return cmp.Or(err, fmt.Errorf("the last heartbeat is of %v", d.Heartbeat))
			}
			return nil
		})
	}
	if !op.First {
		r.restartAll(r.site)
		awaitOwner()
	}
	clone := r.on(r.startSite(cloneSite, dir), r.model)
	awaitOwner()
	clone.tiering = maps.Clone(r.tiering)
	clone.restartProducers()
	clone.verifyCluster()
	for _, p := range clone.partitions() {
		if p.topic.diskless && !op.First {
			clone.verifyUploadIsRejected(p)
		} else {
			clone.writePlain(p, "ab", nil)
		}
		clone.deleteRecords(p, op.Percent)
		if op.First {
			clone.offload(p)
		}
	}
	clone.deleteAllTopics()

	r.killAll() // empties the read caches
	r.restartAll(r.site)
	r.verifyCluster()
	if op.First {
		r.takeOverFrom(clone.site)
		r.restartTables(r.icebergTopics())
	}
	r.writeEverywhere()
	r.verifyCluster()
	clone.killAll()
}

// verifyUploadIsRejected writes to a diskless partition of a cluster that does not own its timeline.
func (r *run) verifyUploadIsRejected(p *partition) {
	const check = "only the timeline's owner uploads"
	r.await(check, func() error {
		base, err := r.sendProduce(p, produceRequest(p, r.newBatch(p, "ab", nil).encode(noProducer, -1)))
		if err == nil {
			r.failf(check, "%v has acknowledged offset %d", p, base)
		}
		return ignore(err, kerr.KafkaStorageError)
	})
}

func (r *run) takeOverFrom(clone *site) {
	var to operations.Target
	to.Bootstrap = r.addrs
	r.await("the original takes over", func() error {
		_, err := operations.ForkTimeline(r.t.Context(), to, operations.ForkTimelineOptions{TakeOver: true})
		return err
	})
	for _, id := range nodeIDs {
		r.awaitFullISR()
		r.must("node restarts", restart(r.node(id)))
	}
	r.timelines[clone] = r.timeline()
	delete(r.timelines, r.site)
	r.timeline()
}

// cloneDisks copies the stopped cluster's log directories into a directory for startSite.
func (r *run) cloneDisks() string {
	dir := r.t.TempDir()
	manifest := fmt.Appendf(nil, `{"version":1,"logDirs":%d,"nodes":[{},{},{}]}`, logDirs)
	r.must("disks are cloned", os.WriteFile(filepath.Join(dir, "cluster.json"), manifest, 0o600))
	for _, id := range nodeIDs {
		for i := 1; i <= logDirs; i++ {
			name := fmt.Sprintf("node-%d/log-%d", id, i)
			from := filepath.Join(r.dir, name)
			if r.dir == "" {
				from = fmt.Sprint("/streambus-memory-", i)
			}
			r.must("disks are cloned", cloneTree(r.disks[id].Load(), from, filepath.Join(dir, name)))
		}
	}
	return dir
}

func cloneTree(fs env.FS, from, to string) error {
	names, err := fs.List(from)
	if err != nil { // not a directory
		data, err := fs.ReadFile(from)
		return cmp.Or(err, os.WriteFile(to, data, 0o600))
	}
	err = os.MkdirAll(to, 0o700)
	for _, name := range names {
		err = cmp.Or(err, cloneTree(fs, filepath.Join(from, name), filepath.Join(to, name)))
	}
	return err
}
