package node

import (
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
)

// noteBrokerEpoch, in the meta.properties of every directory, is the broker epoch in which the directory last served. A clean shutdown
// appends cleanShutdownSuffix. A snapshot therefore has an older epoch than the broker's registration, or lacks the suffix.
const (
	noteBrokerEpoch     = "streambus.broker.epoch"
	cleanShutdownSuffix = " stopped"
)

// noteIncarnation is the incarnation of the last process that began to register with the directory. The epoch is known only afterwards, so
// without this note a crash in between would look like a snapshot from before that start.
const noteIncarnation = "streambus.broker.incarnation"

// storeIncarnation precedes a registration. A failure is safe, as in storeEpoch.
func (s *brokerSession) storeIncarnation(d *directory, incarnation [16]byte) {
	if err := d.dir.SetNote(noteIncarnation, hex.EncodeToString(incarnation[:])); err != nil {
		s.node.log.Warn("cannot store the broker incarnation", "dir", d.path, "error", err)
	}
}

// completeRegistration stores the epoch that the last process did not live to store. It must precede storeIncarnation, which overwrites the
// evidence. A snapshot from between the two notes is then treated like any other snapshot of the running broker.
func (s *brokerSession) completeRegistration(d *directory, latest *controller.Broker) {
	if epoch, _ := d.brokerEpoch(); epoch < latest.Epoch && d.dir.Note(noteIncarnation) == hex.EncodeToString(latest.Incarnation[:]) {
		s.storeEpochNote(d, strconv.FormatInt(latest.Epoch, 10))
	}
}

// brokerEpoch returns 0 for a directory that is new, or that only older releases have used.
func (d *directory) brokerEpoch() (epoch int64, cleanShutdown bool) {
	text, stopped := strings.CutSuffix(d.dir.Note(noteBrokerEpoch), cleanShutdownSuffix)
	epoch, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, false
	}
	return epoch, stopped && d.clean
}

// mayHaveLostWrites reports whether the last process that served from the directory may have left writes unsynced. d.clean alone does not
// tell: a start that ends before it registers closes the log cleanly, although the controller has not learned of the crash before it.
func (d *directory) mayHaveLostWrites() bool {
	epoch, cleanShutdown := d.brokerEpoch()
	return !d.clean || epoch > 0 && !cleanShutdown
}

// previousRun reads the epochs of the online directories, and logs those that are older than the broker's registration. current is
// set if they prove that no directory is.
func (s *brokerSession) previousRun() (run controller.PreviousRun, current bool) {
	n := s.node
	latest, registered := n.quorum.Image().Broker(n.settings.nodeID)
	run.CleanShutdown = true
	for _, d := range n.dirs {
		if d.engine == nil {
			continue
		}
		if registered && !slices.Contains(latest.Directories, d.dir.ID()) {
			run.CleanShutdown = false // it is new or was unmounted, so its epoch proves nothing either way
			continue
		}
		if registered {
			s.completeRegistration(d, latest)
		}
		epoch, clean := d.brokerEpoch()
		run.CleanShutdown = run.CleanShutdown && clean && (run.Epoch == 0 || run.Epoch == epoch)
		if epoch > 0 && (run.Epoch == 0 || epoch < run.Epoch) {
			run.Epoch = epoch
		}
		if registered && (controller.PreviousRun{Epoch: epoch}).Stale(latest) {
			n.log.Warn("data directory has missed a run of this broker: if it is a restored snapshot, partitions without another replica have lost records",
				"dir", d.path, "epoch", epoch, "registered", latest.Epoch)
		}
	}
	return run, run.CleanShutdown && registered && run.Epoch == latest.Epoch
}

// storeEpoch records the current broker epoch in a directory. A failure must not stop a node whose disk is full, and is safe: the old
// note only makes the controller distrust the next start.
func (s *brokerSession) storeEpoch(d *directory, cleanShutdown bool) {
	epoch := s.epoch.Load()
	if epoch == 0 {
		return
	}
	note := strconv.FormatInt(epoch, 10)
	if cleanShutdown {
		note += cleanShutdownSuffix
	}
	s.storeEpochNote(d, note)
}

func (s *brokerSession) storeEpochNote(d *directory, note string) {
	if err := d.dir.SetNote(noteBrokerEpoch, note); err != nil {
		s.node.log.Warn("cannot store the broker epoch", "dir", d.path, "error", err)
	}
}
