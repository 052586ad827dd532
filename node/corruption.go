package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/repairplan"
)

// openCorruptDirectories opens the directories in which recovery found corruption of synced records. It is a separate
// startup step after openQuorum, because only the metadata shows whether other brokers have those records.
// repairplan.Decide chooses one of three outcomes for each directory:
//
//  1. Every affected partition has another in-sync or eligible replica. The engine opens and accepts the corruption.
//     The broker registers as unclean, so it leaves all ISRs. As a follower it then truncates each log below the
//     corruption and fetches the rest from the leader.
//  2. The corrupt range does not show which partitions it held, and the directory also has partitions without another
//     replica. The engine opens as in case 1, but those partitions that may have lost records are "in doubt". They stay
//     offline, because serving them could assign the lost offsets again.
//  3. The corruption is known to affect a partition without another in-sync replica, or the plan finds another blocker.
//     The whole directory stays offline and unmodified, so that the operator can still restore it.
//
// For example, a directory holds orders-0 with ISR [1, 2] and audit-0 with the single replica 1. A corrupt batch of
// orders-0 is case 1, an unreadable range that may have held either is case 2, and a corrupt batch of audit-0 is case
// 3.
//
// Records that exist nowhere else are discarded only if the operator sets unsafe.accept.corruption. The broker then registers
// as stale (previousRun), so the controller elects another replica that has more records.
func (n *Node) openCorruptDirectories(context.Context) error {
	for _, d := range n.dirs {
		if d.corruption == nil {
			continue
		}
		if err := n.openCorruptDirectory(d); err != nil {
			return err
		}
	}
	for _, d := range n.dirs {
		if d.engine == nil {
			continue
		}
		// The flag is stored in the directory, so it also covers an earlier startup that accepted corruption and ended
		// before it registered.
		n.lost.records = n.lost.records || d.dir.LostRecords()
		if err := n.reviewReplicasInDoubt(d); err != nil {
			return err
		}
		if err := n.acceptLostRecords(d); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) openCorruptDirectory(d *directory) error {
	plan := repairplan.Decide(n.quorum.Image(), n.settings.nodeID, d.corruption, repairplan.Elsewhere(n.partitionDirs(), d.dir))
	if plan.Blocker != "" {
		return n.takeOffline(d, withCorruptionRemedy(d, d.corruption, plan.Blocker))
	}
	n.log.Error("data directory is corrupt, re-replicating missing records from other brokers", "dir", d.path, "error", d.corruption)
	return n.openEngine(d, &plan)
}

func withCorruptionRemedy(d *directory, err error, missing string) error {
	return fmt.Errorf("%w\nNo other in-sync replica has %s. Start once with --set unsafe.accept.corruption=true to serve the intact records "+
		"and permanently discard the others, or restore %s. After such a start, an out-of-sync replica leads if it has more records", err, missing, d.path)
}

// acceptLostRecords lets consumers skip the corrupt offsets that have no other copy, if the operator accepts their loss.
func (n *Node) acceptLostRecords(d *directory) error {
	if !n.o.Config.Bool("unsafe.accept.corruption") {
		return nil
	}
	return d.engine.AcceptHoles(repairplan.OnlyCopy(n.quorum.Image(), n.settings.nodeID))
}

// reviewReplicasInDoubt updates a directory's list of replicas that stay offline because they may have lost records,
// and logs them. It clears the list if the operator accepts the loss.
func (n *Node) reviewReplicasInDoubt(d *directory) error {
	ids := d.dir.InDoubt()
	if len(ids) == 0 {
		return nil
	}
	ids = slices.DeleteFunc(ids, repairplan.Elsewhere(n.partitionDirs(), d.dir)) // these are in a directory that was repaired later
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

// openEngine recovers the storage engine of a directory. Without a repair plan, it only records corruption in
// d.corruption, for openCorruptDirectories. With a plan, it accepts the corruption that other replicas can repair. Any
// other failure takes the directory offline.
func (n *Node) openEngine(d *directory, repair *repairplan.Plan) error {
	o := engineOptions(n.o.Config, &n.settings.budget, n.o.Env, d.dir)
	if repair != nil {
		o.AcceptCorruption = true
		o.OnlyReplicas = repair.OnlyReplicas
		o.Refetch = true
	}
	o.ProducerMemoryShort = n.producerMemoryShort
	o.Space = n.space.Dir(d.path)
	o.Events = n.metrics.LogEvents()
	recovered, corrupt, full := o.Events.Recovered, o.Events.Corruption, o.Events.Full
	o.Events.Recovered = func(r log.Recovery) {
		d.clean = r.Clean
		d.cacheID = n.o.Env.FS.CacheID(d.path)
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
	o.Events.Full = func(isFull bool, free uint64) {
		if isFull && d.dir.KafkaHoldsRoom() {
			n.log.Error("disk is full, rejecting produce requests. Kafka's files still hold deleted imported records: `streambus import "+
				"finish` frees that space, but makes rollback impossible", "dir", d.path, "free", free)
			return
		}
		full(isFull, free)
	}
	o.Events.WALIO = func(mode log.WALIO, reason string) {
		n.log.Info("WAL writes", "dir", d.path, "mode", mode.String(), "reason", reason)
	}
	o.OnFailed = func(err error) { n.directoryFailed(d, err) }
	n.space.Rescue(n.o.starting, d.path)
	e, err := log.OpenContext(n.o.starting, o)
	n.dirsMu.Lock()
	d.engine = e
	n.dirsMu.Unlock()
	switch {
	case err != nil && errors.Is(err, n.o.starting.Err()):
		return err // the directory has not failed
	case errors.Is(err, log.ErrCorrupt) && repair == nil:
		d.corruption = err // openCorruptDirectories decides, once the metadata is available
		return nil
	case errors.Is(err, log.ErrCorrupt):
		return n.takeOffline(d, withCorruptionRemedy(d, err, "these records"))
	case err != nil:
		return n.takeOffline(d, err)
	}
	n.running.Go(n.space.Keep(n.ctx, d.path, func() (int64, int) {
		s := e.Stats()
		return s.Size, s.Logs
	}))
	e.SetCleaning(cleanerSettings(n.o.Config, &n.settings.budget))
	e.SetCleanerThreads(int(n.o.Config.Int64("log.cleaner.threads")))
	return nil
}

// startScrubbers starts a scrubber for each engine, which periodically verifies the checksums of all files. Corrupt
// records are fetched again from another broker, if one has them. From here on, corruption is reported to the partition
// manager, and no longer counts as a loss at startup.
func (n *Node) startScrubbers() {
	for _, d := range n.dirs {
		d.serving.Store(true)
	}
	const rateKey, week = "log.scrub.bytes.per.second", 7 * 24 * time.Hour
	interval, deadline := n.o.Config.Duration("log.scrub.interval.ms"), time.Duration(0)
	if n.o.Config.Origin(rateKey) == config.OriginDefault {
		deadline = max(interval, week) // a short interval asks for continuous scrubbing, not for a high rate
	}
	if rate := n.o.Config.Int64(rateKey); rate > 0 {
		for e := range n.engines {
			e.Scrub(log.ScrubOptions{
				BytesPerSecond: rate, Interval: interval, Deadline: deadline, Damaged: n.manager.Suspect,
				Passed: func(files int, bytes int64) {
					n.log.Debug("scrub completed", "files", files, "bytes", bytes)
				},
			})
		}
	}
}
