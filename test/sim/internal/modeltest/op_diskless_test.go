package modeltest

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/johannesboyne/gofakes3"

	"github.com/streambus/streambus/internal/testing/pernode"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	uploadInterval = 5 * time.Millisecond
	gcInterval     = time.Second // the minimum
	deleteDelay    = 500 * time.Millisecond

	// epochsToCollect is how far the upload epoch advances until an unreferenced WAL object is deleted.
	epochsToCollect = 6
)

// hasDiskless selects three of eleven seeds, without the fixed seeds and those with a liveness phase.
func hasDiskless(seed uint64) bool {
	return seed%11 < 3 && !hasLiveness(seed) && !slices.Contains(fixedSeeds, seed)
}

func (g *generator) addDiskless(p plan) plan {
	p[0].(*createTopic).LongSegments = g.oneIn(2) // otherwise tiered objects replace the references within moments
	kinds := g.enable(disklessOperations)
	for range min(3+g.IntN(8), len(kinds)) {
		p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(kinds))
	}
	return slices.Insert(p, 0, g.operation([]operationKind{{prototype: &useDiskless{}}}))
}

// useDiskless makes some topics diskless whenever the plan creates them. From the start, all clusters of the plan have gateway listeners
// and collect garbage every second.
type useDiskless struct{ Topics []int }

func (op *useDiskless) generate(g *generator) {
	op.Topics = []int{0, uncleanTopic}
	for _, n := range []int{1, ledgerTopic, replicatedLoad} {
		if g.oneIn(3) {
			op.Topics = append(op.Topics, n)
		}
	}
}

func (*useDiskless) apply(*run) {}

func (op *useDiskless) includes(topic int) bool {
	return op != nil && (topic == disklessTopic || slices.Contains(op.Topics, topic))
}

func (e *environment) setUpDiskless(p plan) {
	for _, op := range p {
		switch op := op.(type) {
		case *useDiskless:
			e.diskless = op
		case *startClone:
			e.keepObjects.Store(true) // only the delay keeps the objects for the cluster that does not own the timeline
		}
	}
}

// withDiskless adds to the settings of a node that is about to start.
func (e *environment) withDiskless(node int, o pernode.Overrides) pernode.Overrides {
	config := map[string]string{
		"diskless.upload.interval.ms":    fmt.Sprint(uploadInterval.Milliseconds()),
		"diskless.gc.interval.ms":        fmt.Sprint(gcInterval.Milliseconds()),
		"remote.log.storage.url":         e.store.urlOf[node],
		"listener.security.protocol.map": "CLIENT:PLAINTEXT,GATEWAY:PLAINTEXT",
		"listener.name.gateway.gateway":  "true",
		"advertised.listeners":           "GATEWAY://gateway.invalid:9094", // unused: no Metadata request goes through a gateway
	}
	if !e.keepObjects.Load() {
		config["remote.log.delete.delay.ms"] = fmt.Sprint(deleteDelay.Milliseconds())
	}
	if e.shortQuarantine.Load() {
		config["log.quarantine.ms"] = "1000"
	}
	maps.Copy(config, o.Config)
	o.Config = config
	o.Listeners = []string{"GATEWAY://" + gatewayAddr}
	return o
}

// parseWALName parses a path that ends in ROOT/wal/EPOCH-RANDOM.
func parseWALName(name string) (root string, epoch int64, ok bool) {
	dir, file, _ := strings.Cut(name, "/wal/")
	digits, _, _ := strings.Cut(file, "-")
	epoch, err := strconv.ParseInt(digits, 10, 64)
	return path.Base(dir), epoch, err == nil
}

// root returns the cluster's directory in the store.
func (r *run) root() string {
	own := r.timeline()
	return timeline.Root(own.Cluster, own.Timeline)
}

// probeUploadEpoch writes a record to a diskless partition, and returns the epoch of its WAL object.
func (r *run) probeUploadEpoch(p *partition) int64 {
	r.store.walEpochs.Delete(r.root())
	r.writePlain(p, "+", nil)
	epoch, ok := r.store.walEpochs.Load(r.root())
	if !ok {
		r.failf("diskless writes go to the store", "%v has acknowledged a write without an upload to %s", p, r.root())
	}
	return epoch.(int64)
}

// collectGarbage writes until garbage collection has had the time to delete the first of these WAL objects. Then it kills the leader, so that
// a node without the objects in its cache has to serve the records.
type collectGarbage struct{ target }

func (op *collectGarbage) generate(g *generator) { op.Partition = g.target().Partition }

func (op *collectGarbage) apply(r *run) {
	p := r.partition(op.target)
	if !p.topic.diskless {
		return
	}
	r.startAllNodes() // a stopped broker holds garbage collection back
	want := r.probeUploadEpoch(p) + epochsToCollect
	r.await("the upload epoch advances", func() error {
		time.Sleep(gcInterval / 4) // paces the writes
		if epoch := r.probeUploadEpoch(p); epoch < want {
			return fmt.Errorf("it is %d, want %d", epoch, want)
		}
		return nil
	})
	(&stopNode{Node: r.awaitLeader(p), Kill: true}).apply(r)
	r.verify(p, readOptions{})
}

func (r *run) awaitLeader(p *partition) (leader int32) {
	r.await("metadata is available", func() (err error) {
		leader, err = p.resolve(r.client)
		return err
	})
	return leader
}

// verifyWALObjectsExpire lets all diskless records expire. The cluster must then delete all its WAL objects, including those of failed writes.
func (r *run) verifyWALObjectsExpire() {
	delayed := r.keepObjects.Swap(false)
	quarantined := r.uncleanElection.Load() // it keeps the earlier objects
	r.shortQuarantine.Store(quarantined)
	if delayed || quarantined {
		r.killAll()
		r.restartAll(r.site)
	}
	for n, t := range r.topics {
		for i, p := range t.partitions {
			if t.diskless {
				r.probeUploadEpoch(p)
			}
			if t.diskless || t.wasDiskless {
				(&applyRetention{target{n, i}}).apply(r)
			}
		}
	}
	r.await("no WAL object remains", func() error {
		time.Sleep(gcInterval / 10) // paces the listings
		listing, err := r.store.bucket.ListBucket(bucketName, nil, gofakes3.ListBucketPage{})
		if err != nil {
			return err
		}
		for _, object := range listing.Contents {
			if root, _, ok := parseWALName(object.Key); ok && root == r.root() {
				return fmt.Errorf("the store still has %s", object.Key)
			}
		}
		return nil
	})
}
