package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// directory is one entry of log.dirs. The first one also holds the metadata, so the node cannot start without it. Any
// other may be offline, as long as one directory has a working engine.
type directory struct {
	path   string
	dir    *log.Directory // nil if the directory could not be opened; see offlineErr
	engine *log.Engine    // nil if its logs could not be opened; see offlineErr
	// offlineErr is the reason why startup did not bring the directory online. A failure at run time sets failed
	// instead.
	offlineErr error
	corruption error       // found by recovery in synced records; see openCorruptDirectories
	clean      bool        // it was closed cleanly, so recovery had nothing to do
	failed     bool        // its engine has failed
	serving    atomic.Bool // startup has opened the quorum and the partition manager
}

// Keys of the notes that the node stores in meta.properties.
const (
	// noteReplicaDirs, in the first directory, lists the IDs of all directories that may hold replicas of this node. It
	// lets startup distinguish a lost or unmounted disk from a new one. It is empty for a node with a single directory.
	noteReplicaDirs = "streambus.directories"
	// noteFailedDirs, in the directories that still work, lists the IDs of those that have failed and have not been
	// recovered since.
	noteFailedDirs = "streambus.failed.directories"
)

// splitIDs returns the directory IDs in a note.
func splitIDs(note string) []string {
	return slices.DeleteFunc(strings.Split(note, ","), func(s string) bool { return s == "" })
}

func idOf(d *log.Directory) string { return kafkaproto.TopicID(d.ID()).String() }

// openDirectories locks the data directories, validates them, and recovers their storage engines. All validation
// precedes the first recovery, so a misconfigured node does not modify any log.
//
// A replica that is missing must not be recreated silently: an empty log of an only replica would hide the loss and
// reuse its offsets. The node therefore compares the directories that it finds with noteReplicaDirs. If log.dirs=/a,/b
// and the note lists the IDs A and B:
//
//   - /b does not exist, as when its disk is not mounted. It stays offline and is not created (openMissing). Its
//     replicas are offline.
//   - /b is empty, or was removed from log.dirs. B is then lost (checkDirectories). The broker registers as unclean and
//     copies the replicas from other brokers. Partitions without another in-sync replica stay offline until an unclean
//     election or, if they have no other replica at all, unsafe.accept.corruption. B stays in the note until all replicas
//     exist again, so a restart in between does not forget the loss.
//   - /c is added to log.dirs, and A and B are both present. It is a new directory, and is created.
//   - /a is replaced, and the note with it. The note is rebuilt from the broker's last registration
//     (rebuildReplicaDirsNote).
//
// Corrupt directories are left to openCorruptDirectories, and takeOffline decides which errors fail the startup.
func (n *Node) openDirectories(context.Context) error {
	began := n.o.Env.Clock.Now()
	if err := n.openImport(); err != nil {
		return err
	}
	if err := n.rejectKafkaData(); err != nil {
		return err
	}
	for _, path := range n.settings.dirs {
		n.dirs = append(n.dirs, &directory{path: path})
	}
	var missing []*directory // opened last, because openMissing needs the IDs of all others
	for i, d := range n.dirs {
		if i > 0 && !n.exists(d.path) {
			missing = append(missing, d)
		} else if err := n.openDirectory(d); err != nil {
			return err
		}
	}
	for _, d := range missing {
		if err := n.openMissing(d); err != nil {
			return err
		}
	}
	if err := n.checkDirectories(); err != nil {
		return err
	}
	if err := n.checkClusterID(); err != nil {
		return err
	}
	for _, d := range n.dirs {
		if d.dir == nil {
			continue
		}
		if err := n.openEngine(d, nil); err != nil {
			return err
		}
	}
	n.log.Info("data directories opened", "dirs", strings.Join(n.settings.dirs, ","), "took", n.o.Env.Clock.Now().Sub(began))
	return nil
}

// openDirectory locks one directory, or takes it offline.
func (n *Node) openDirectory(d *directory) (err error) {
	if d.dir, err = log.OpenDirectory(n.o.Env, d.path, n.settings.nodeID); err != nil {
		return n.takeOffline(d, err)
	}
	return nil
}

// openMissing creates a directory that does not exist. But if a directory that held replicas has not been found, it may
// be this one, so it goes offline instead.
func (n *Node) openMissing(d *directory) error {
	unseen := splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))
	for _, o := range n.dirs {
		if o.dir != nil {
			unseen = without(unseen, idOf(o.dir))
		}
	}
	if len(unseen) > 0 {
		return n.takeOffline(d, errors.New("the directory is missing and may have held replicas (mount it or, if it is permanently lost, create an empty directory there)"))
	}
	return n.openDirectory(d)
}

// without removes an ID from a list, in place.
func without(list []string, id string) []string {
	return slices.DeleteFunc(list, func(s string) bool { return s == id })
}

func (n *Node) exists(path string) bool {
	_, err := n.o.Env.FS.List(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// takeOffline marks a directory as offline because of err, and returns nil if the node can start without it. It returns
// err, which fails the startup, in three cases:
//
//   - The error indicates a misconfiguration rather than a bad disk: another process has the lock, meta.properties is
//     missing, or the directory belongs to another node or a newer release.
//   - No other directory can serve.
//   - The first directory, which holds the metadata, could not be opened. If only its engine has failed, the metadata
//     is still usable.
//
// An offline directory makes the broker's registration unclean.
func (n *Node) takeOffline(d *directory, err error) error {
	for _, misconfiguration := range []error{log.ErrLocked, log.ErrNoMeta, log.ErrOtherNode, log.ErrNewerFormat} {
		if errors.Is(err, misconfiguration) {
			return err
		}
	}
	n.dirsMu.Lock()
	d.offlineErr = err
	othersServe := n.canServeLocked()
	n.dirsMu.Unlock()
	if !othersServe || d == n.dirs[0] && d.dir == nil {
		return err
	}
	n.lost.records = true
	n.log.Error("data directory is offline, its replicas are unavailable until it is repaired and the node restarts",
		"dir", d.path, "error", err)
	return nil
}

// checkClusterID rejects directories that belong to a cluster other than the configured cluster.id.
func (n *Node) checkClusterID() error {
	for _, d := range n.dirs {
		if d.dir == nil || n.settings.clusterID == "" || d.dir.ClusterID() == "" || d.dir.ClusterID() == n.settings.clusterID {
			continue
		}
		return fmt.Errorf("%w: %s belongs to cluster %s, but CLUSTER_ID (cluster.id) is %s. Correct or unset it; to join another cluster, use "+
			"a different directory (log.dirs, --data-dir)", log.ErrOtherCluster, d.path, d.dir.ClusterID(), n.settings.clusterID)
	}
	return nil
}

// checkDirectories rejects two directories with the same ID, and determines whether directories that held replicas are
// lost. An ID that is not found counts as lost only if every directory could be opened. Otherwise it may belong to an
// offline one.
func (n *Node) checkDirectories() error {
	seen := map[string]string{}
	for _, d := range n.dirs {
		if d.dir == nil {
			continue
		}
		id := idOf(d.dir)
		if other, duplicate := seen[id]; duplicate {
			return fmt.Errorf("%s and %s have the same directory.id %s: one is a copy of the other", other, d.path, id)
		}
		seen[id] = d.path
	}
	known := splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))
	offline := slices.ContainsFunc(n.dirs, func(d *directory) bool { return d.dir == nil })
	missing := slices.ContainsFunc(known, func(id string) bool { return seen[id] == "" })
	n.lost.directories = missing && !offline
	if n.lost.directories {
		n.log.Error("data directories are missing, re-replicating their replicas from other brokers. Partitions without another in-sync "+
			"replica stay offline: mount the directories and restart. Only if they are permanently lost, keep the records of other replicas with "+
			"`streambus partition elect TOPIC:PARTITION --type unclean`. To recreate partitions with a single replica empty, which gives up their "+
			"records, start once with --set unsafe.accept.corruption=true", "known", strings.Join(known, ","))
	}
	n.lost.records = n.lost.records || n.lost.directories
	return nil
}

// rebuildReplicaDirsNote rebuilds noteReplicaDirs from the broker's last registration if the first directory, which
// holds that note, was replaced while others remain. If all were replaced, the controller keeps the partitions offline.
func (n *Node) rebuildReplicaDirsNote() error {
	first := n.dirs[0].dir
	b, known := n.quorum.Image().Broker(n.settings.nodeID)
	registered := func(id [16]byte) bool { return known && slices.Contains(b.Directories, id) }
	if registered(first.ID()) || first.Note(noteReplicaDirs) != "" || !slices.ContainsFunc(n.directoryIDs(), registered) {
		return nil
	}
	var ids []string
	for _, id := range b.Directories {
		ids = append(ids, kafkaproto.TopicID(id).String())
	}
	if err := first.SetNote(noteReplicaDirs, strings.Join(ids, ",")); err != nil {
		return err
	}
	return n.checkDirectories()
}

// saveReplicaDirs records in noteReplicaDirs which directories may hold replicas. It must run before replicas are
// created in them.
func (n *Node) saveReplicaDirs() error {
	var ids []string
	for _, d := range n.dirs {
		if d.dir == nil {
			ids = append(ids, splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))...) // the unreadable ID is among these
		} else {
			ids = append(ids, idOf(d.dir))
		}
	}
	if n.lost.directories {
		ids = append(ids, splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))...) // kept until forgetLostDirectories
	}
	if len(ids) == 1 {
		ids = nil
	}
	slices.Sort(ids)
	return n.dirs[0].dir.SetNote(noteReplicaDirs, strings.Join(slices.Compact(ids), ","))
}

// forgetLostDirectories removes the lost directories from noteReplicaDirs once all of the broker's replicas exist
// again.
func (n *Node) forgetLostDirectories() error {
	if !n.lost.directories || !n.manager.Whole() {
		return nil
	}
	n.lost.directories = false
	return n.saveReplicaDirs()
}

// directoryWithRecords returns the path of a data directory that holds records, or "" if none does.
func (n *Node) directoryWithRecords() string {
	for _, d := range n.dirs {
		if d.corruption != nil || d.engine != nil && d.engine.HasData() {
			return d.path
		}
	}
	return ""
}

func (n *Node) raftDir() string { return filepath.Join(n.settings.dirs[0], "raft") }

// joinCluster writes the cluster ID into all directories. It also removes from noteFailedDirs the directories that had
// failed and are online now: recovery has read their unsealed records from disk, so they can be trusted again.
func (n *Node) joinCluster(id string) error {
	for _, d := range n.dirs {
		if d.dir == nil {
			continue
		}
		if err := d.dir.SetClusterID(id); err != nil {
			return fmt.Errorf("%w. Either its meta.properties or the raft directory in %s comes from a different data directory", err, n.settings.dirs[0])
		}
	}
	for _, d := range n.dirs {
		for _, o := range n.dirs {
			if d.dir == nil || d.engine == nil || o.dir == nil || !slices.Contains(splitIDs(o.dir.Note(noteFailedDirs)), idOf(d.dir)) {
				continue
			}
			n.log.Warn("previously failed data directory is back online", "dir", d.path)
			if err := o.dir.SetNote(noteFailedDirs, strings.Join(without(splitIDs(o.dir.Note(noteFailedDirs)), idOf(d.dir)), ",")); err != nil {
				return err
			}
		}
	}
	return n.saveReplicaDirs()
}

// directoryFailed handles the failure of an engine. The node continues with its other directories, or shuts down if
// none can serve.
func (n *Node) directoryFailed(d *directory, err error) {
	err = fmt.Errorf("data directory %s failed: %w", d.path, err)
	n.dirsMu.Lock()
	d.failed = true
	othersServe, manager := n.canServeLocked(), n.manager
	n.dirsMu.Unlock()
	if !othersServe {
		n.fail(err)
		return
	}
	n.log.Error("data directory failed, moving leadership to other brokers where possible; repair it and restart the node",
		"dir", d.path, "error", err)
	for _, o := range n.dirs {
		if o == d || o.dir == nil || o.offlineErr != nil {
			continue
		}
		note := append(splitIDs(o.dir.Note(noteFailedDirs)), idOf(d.dir))
		if err := o.dir.SetNote(noteFailedDirs, strings.Join(note, ",")); err != nil {
			n.log.Error("cannot record the data directory failure", "dir", o.path, "error", err)
		}
	}
	if manager != nil {
		manager.DirFailed() // a manager that is created later detects the failure itself
	}
}

// canServeLocked reports whether at least one directory can serve. The caller must hold dirsMu.
func (n *Node) canServeLocked() bool {
	return slices.ContainsFunc(n.dirs, func(d *directory) bool { return d.offlineErr == nil && !d.failed })
}

// engines iterates over the engines that could be opened.
func (n *Node) engines(yield func(*log.Engine) bool) {
	for _, d := range n.dirs {
		if d.engine != nil && !yield(d.engine) {
			return
		}
	}
}

// checkLiveness implements /healthz. It returns an error if all engines have failed.
func (n *Node) checkLiveness() (err error) {
	for e := range n.engines {
		if err = e.Failed(); err == nil {
			return nil
		}
	}
	return err
}

// countOffline counts the directories that are offline or have failed.
func (n *Node) countOffline() (count int) {
	n.dirsMu.Lock()
	defer n.dirsMu.Unlock()
	for _, d := range n.dirs {
		if d.offlineErr != nil || d.failed {
			count++
		}
	}
	return count
}

// stats returns the sum of the engines' statistics.
func (n *Node) stats() log.Stats {
	var total log.Stats
	for e := range n.engines {
		total.Add(e.Stats())
	}
	return total
}

// partitionDirs returns the directories in the form that package partition needs.
func (n *Node) partitionDirs() (out []partition.Dir) {
	for _, d := range n.dirs {
		out = append(out, partition.Dir{Path: d.path, Directory: d.dir, Engine: d.engine, Err: d.offlineErr})
	}
	return out
}

// onlineDirectoryIDs returns the directories for the broker registration. It omits offline ones: they do not store the new
// broker epoch, and would look like an old disk snapshot after their repair. It always has the first one, which
// rebuildReplicaDirsNote must find there.
func onlineDirectoryIDs(dirs []*directory) (out [][16]byte) {
	for i, d := range dirs {
		if i == 0 || d.engine != nil && d.engine.Failed() == nil {
			out = append(out, d.dir.ID())
		}
	}
	return out
}

// directoryIDs returns the IDs of the open directories.
func (n *Node) directoryIDs() (out [][16]byte) {
	for _, d := range n.dirs {
		if d.dir != nil {
			out = append(out, d.dir.ID())
		}
	}
	return out
}
