package node

import (
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/brokerepoch"
)

func (d *directory) epochNotes() brokerepoch.Notes {
	return brokerepoch.Notes{Dir: d.dir, Clean: d.clean, CacheID: d.cacheID}
}

// mayHaveLostWrites reports whether the directory may have lost unsynced writes of the previous process. That is
// assumed of a directory that could not be opened.
func (d *directory) mayHaveLostWrites() bool {
	return d.dir == nil || d.epochNotes().MayHaveLostWrites()
}

// previousRun reads the broker epochs that are stored in the online directories, and returns the lowest. It logs a
// warning for each directory whose epoch is older than the broker's last registration, as in a restored disk snapshot.
// current is set if the epochs prove that every directory saw the clean shutdown of that registration.
//
// A directory whose corrupt records the operator has discarded counts as older than any registration, so that its logs
// lead only if no other replica has more. A repair without the operator has other replicas to rely on (repairplan).
func (s *brokerSession) previousRun() (run controller.PreviousRun, current bool) {
	n := s.node
	latest, registered := n.quorum.Image().Broker(n.settings.nodeID)
	run.CleanShutdown = true
	for _, d := range n.dirs {
		if d.engine == nil {
			continue
		}
		if registered && !slices.Contains(latest.Directories, d.dir.ID()) {
			run.CleanShutdown = false // the directory is new or was unmounted, so its epoch proves nothing
			continue
		}
		if registered {
			s.warnIfNotStored(d, d.epochNotes().CompleteRegistration(latest.Epoch, latest.Incarnation))
		}
		epoch, clean := d.epochNotes().Epoch()
		run.CleanShutdown = run.CleanShutdown && clean && (run.Epoch == 0 || run.Epoch == epoch)
		if epoch > 0 && (run.Epoch == 0 || epoch < run.Epoch) {
			run.Epoch = epoch
		}
		if registered && (controller.PreviousRun{Epoch: epoch}).Stale(latest) {
			n.log.Warn("data directory has missed a run of this broker: if it is a restored snapshot, partitions without another replica have lost records",
				"dir", d.path, "epoch", epoch, "registered", latest.Epoch)
		}
	}
	if slices.ContainsFunc(n.dirs, func(d *directory) bool { return d.engine != nil && d.corruption == nil && d.dir.LostRecords() }) {
		return controller.PreviousRun{Epoch: -1}, false
	}
	return run, run.CleanShutdown && registered && run.Epoch == latest.Epoch
}

// continueLineage applies brokerepoch.Notes.ContinueLineage, unless a directory is an older copy.
func (s *brokerSession) continueLineage(incarnation [16]byte, previous controller.PreviousRun) [16]byte {
	n := s.node
	latest, registered := n.quorum.Image().Broker(n.settings.nodeID)
	for _, d := range n.dirs {
		if registered && d.engine != nil && previous.Epoch == latest.Epoch {
			incarnation = d.epochNotes().ContinueLineage(incarnation, latest.Epoch, latest.Incarnation)
		}
	}
	return incarnation
}

func (s *brokerSession) storeIncarnation(d *directory, incarnation [16]byte) {
	s.warnIfNotStored(d, d.epochNotes().StoreIncarnation(incarnation))
}

// storeEpoch records the current broker epoch in a directory.
func (s *brokerSession) storeEpoch(d *directory, cleanShutdown bool) {
	if epoch := s.epoch.Load(); epoch != 0 {
		s.warnIfNotStored(d, d.epochNotes().StoreEpoch(epoch, cleanShutdown))
	}
}

// warnIfNotStored logs a failure to store a note. Continuing is safe, and a full disk must not stop the node.
func (s *brokerSession) warnIfNotStored(d *directory, err error) {
	if err != nil {
		s.node.log.Warn("cannot store the broker epoch", "dir", d.path, "error", err)
	}
}
