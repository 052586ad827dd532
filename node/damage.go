package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/repairplan"
)

// openDamaged opens corrupt directories if other brokers have the records that are missing there. The node then registers as not
// clean, so it leaves the ISRs; as a follower it truncates its logs below the corruption and fetches the rest from the leaders. Records
// that no other broker has are given up only if the operator says so: until then the directory, or just the partition, stays offline.
func (n *Node) openDamaged(context.Context) error {
	for _, d := range n.dirs {
		if d.damage == nil {
			continue
		}
		if err := n.openDamagedDirectory(d); err != nil {
			return err
		}
	}
	for _, d := range n.dirs {
		if d.engine == nil {
			continue
		}
		n.lost.records = n.lost.records || d.dir.LostRecords() // also after a start that ended before it could register
		if err := n.reviewDoubts(d); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) openDamagedDirectory(d *directory) error {
	plan := repairplan.Decide(n.quorum.Image(), n.settings.nodeID, d.damage, repairplan.Elsewhere(n.partitionDirs(), d.dir))
	if plan.Blocker != "" {
		return n.takeOffline(d, withCorruptionRemedy(d, d.damage, plan.Blocker))
	}
	n.log.Error("data directory is corrupt, re-replicating missing records from other brokers", "dir", d.path, "error", d.damage)
	return n.openEngine(d, &plan)
}

func withCorruptionRemedy(d *directory, err error, what string) error {
	return fmt.Errorf("%w\nNo other in-sync replica has %s. Start once with --set unsafe.accept.corruption=true to serve the intact records "+
		"and permanently discard the others, or restore %s", err, what, d.path)
}

// reviewDoubts logs the replicas that stay offline because they may have lost records, or releases them if the operator accepts that.
func (n *Node) reviewDoubts(d *directory) error {
	ids := d.dir.InDoubt()
	if len(ids) == 0 {
		return nil
	}
	ids = slices.DeleteFunc(ids, repairplan.Elsewhere(n.partitionDirs(), d.dir)) // in a directory that was repaired after this one
	if n.o.Config.Bool("unsafe.accept.corruption") {
		ids = nil
	}
	if len(ids) > 0 {
		n.log.Error("partitions without another replica may have lost records to corruption and stay offline: restore the directory, or "+
			"start once with --set unsafe.accept.corruption=true to serve their intact records",
			"dir", d.path, "count", len(ids), "partitions", repairplan.Names(n.quorum.Image(), ids))
	}
	return d.dir.SetInDoubt(ids)
}

// openEngine recovers the engine in a directory. With a repair plan, it accepts the corruption that other replicas can repair.
func (n *Node) openEngine(d *directory, repair *repairplan.Plan) error {
	o := engineOptions(n.o.Config, &n.settings.budget, n.o.Env, d.dir)
	if repair != nil {
		o.AcceptCorruption = true
		o.OnlyReplicas = repair.OnlyReplicas
		o.Refetch = true
	}
	o.Events = n.metrics.LogEvents()
	recovered, corrupt, full := o.Events.Recovered, o.Events.Corruption, o.Events.Full
	o.Events.Recovered = func(r log.Recovery) {
		d.clean = r.Clean
		recovered(r)
	}
	o.Events.Corruption = func(e *log.CorruptionError) {
		named := *e
		if !d.serving.Load() {
			n.lost.records = true
		} else if t, ok := n.quorum.Image().TopicByID(e.Log.Topic); ok {
			named.Topic = t.Name
		}
		corrupt(&named)
		if e.Known && d.serving.Load() {
			n.manager.Suspect(e.Log, e.First)
		}
	}
	o.Events.Full = func(is bool, free uint64) {
		if is && d.dir.KafkaHoldsRoom() {
			n.log.Error("disk is full, rejecting produce requests. Kafka's files still hold deleted imported records: `streambus import "+
				"finish` frees that space, but makes rollback impossible", "dir", d.path, "free", free)
			return
		}
		full(is, free)
	}
	o.Events.WALIO = func(mode log.WALIO, reason string) {
		n.log.Info("WAL writes", "dir", d.path, "mode", mode.String(), "reason", reason)
	}
	o.OnFailed = func(err error) { n.directoryFailed(d, err) }
	e, err := log.Open(o)
	n.dirsMu.Lock()
	d.engine = e
	n.dirsMu.Unlock()
	switch {
	case errors.Is(err, log.ErrCorrupt) && repair == nil:
		d.damage = err // openDamaged decides, when the metadata says which brokers have the records too
		return nil
	case errors.Is(err, log.ErrCorrupt):
		return n.takeOffline(d, withCorruptionRemedy(d, err, "these records"))
	case err != nil:
		return n.takeOffline(d, err)
	}
	e.SetCleaning(cleaning(n.o.Config, &n.settings.budget))
	e.SetCleanerThreads(int(n.o.Config.Int64("log.cleaner.threads")))
	return nil
}

// scrub starts the scrubbers, which read all files again and again to find damage. Damaged records are fetched from another broker, if one
// has them.
func (n *Node) scrub() {
	for _, d := range n.dirs {
		d.serving.Store(true)
	}
	if rate := n.o.Config.Int64("log.scrub.bytes.per.second"); rate > 0 {
		for e := range n.engines {
			e.Scrub(log.ScrubOptions{
				BytesPerSecond: rate, Interval: n.o.Config.Duration("log.scrub.interval.ms"), Damaged: n.manager.Suspect,
				Passed: func(files int, bytes int64) {
					n.log.Debug("scrub completed", "files", files, "bytes", bytes)
				},
			})
		}
	}
}
