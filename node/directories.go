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

// directory is one of log.dirs. The first one also holds the metadata, so the node can't start without it. Any other may be offline, as
// long as one directory has an engine.
type directory struct {
	path   string
	dir    *log.Directory // nil if it could not be opened: see offlineErr
	engine *log.Engine    // nil if the logs could not be opened: see offlineErr
	// offlineErr is why the start did not bring the directory into service. A directory that fails later has failed set instead.
	offlineErr error
	damage     error       // the damage that recovery found in synced records; openDamaged handles it
	clean      bool        // it was closed cleanly: there was nothing to recover
	failed     bool        // its engine has failed
	serving    atomic.Bool // the start has opened the quorum and the partitions
}

// Notes in meta.properties.
const (
	// noteReplicaDirs, in the first directory, lists the ids of all directories that hold replicas of this node.
	noteReplicaDirs = "streambus.directories"
	// noteFailedDirs, in the directories that still work, lists the ids of those that have failed and have not been opened since.
	noteFailedDirs = "streambus.failed.directories"
)

// splitIDs returns the ids that a note lists.
func splitIDs(note string) []string {
	return slices.DeleteFunc(strings.Split(note, ","), func(s string) bool { return s == "" })
}

func idOf(d *log.Directory) string { return kafkaproto.TopicID(d.ID()).String() }

// openDirectories locks the data directories and recovers the engines in them.
func (n *Node) openDirectories(context.Context) error {
	began := n.o.Env.Clock.Now()
	if err := n.openImport(); err != nil {
		return err
	}
	if err := n.refuseKafkaData(); err != nil {
		return err
	}
	for _, path := range n.settings.dirs {
		n.dirs = append(n.dirs, &directory{path: path})
	}
	var missing []*directory // opened last: openMissing has to know the ids of all others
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

// openDirectory locks one directory.
func (n *Node) openDirectory(d *directory) (err error) {
	if d.dir, err = log.OpenDirectory(n.o.Env, d.path, n.settings.nodeID); err != nil {
		return n.takeOffline(d, err)
	}
	return nil
}

// openMissing creates a directory that does not exist. If a directory that held replicas is missing, it may be this one: then the directory
// goes offline instead.
func (n *Node) openMissing(d *directory) error {
	unseen := splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))
	for _, o := range n.dirs {
		if o.dir != nil {
			unseen = without(unseen, idOf(o.dir))
		}
	}
	if len(unseen) > 0 {
		return n.takeOffline(d, errors.New("the directory is missing and may have held replicas (create an empty directory there to continue without them, which gives up their records)"))
	}
	return n.openDirectory(d)
}

// without removes an id from a list, in place.
func without(list []string, id string) []string {
	return slices.DeleteFunc(list, func(s string) bool { return s == id })
}

func (n *Node) exists(path string) bool {
	_, err := n.o.Env.FS.List(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// takeOffline marks a directory as offline because of an error, and lets the node start without it. It returns the error, which ends the
// start, if no other directory can serve, if the first directory could not be opened, or if the error means that the configuration is
// wrong.
func (n *Node) takeOffline(d *directory, err error) error {
	for _, wrong := range []error{log.ErrLocked, log.ErrNoMeta, log.ErrOtherNode, log.ErrNewerFormat} {
		if errors.Is(err, wrong) {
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

// checkClusterID refuses directories that belong to another cluster than cluster.id says.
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

// checkDirectories refuses two directories with the same id, and finds out whether directories that held replicas are lost.
func (n *Node) checkDirectories() error {
	seen := map[string]string{}
	for _, d := range n.dirs {
		if d.dir == nil {
			continue
		}
		id := idOf(d.dir)
		if other, twice := seen[id]; twice {
			return fmt.Errorf("%s and %s have the same directory.id %s: one is a copy of the other", other, d.path, id)
		}
		seen[id] = d.path
	}
	known := splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))
	offline := slices.ContainsFunc(n.dirs, func(d *directory) bool { return d.dir == nil })
	missing := slices.ContainsFunc(known, func(id string) bool { return seen[id] == "" })
	n.lost.directories = missing && !offline
	if n.lost.directories {
		n.log.Error("data directories are missing, re-replicating their replicas from other brokers. Partitions without another replica "+
			"stay offline: mount the directories and restart. Only if they are permanently lost, start once with "+
			"--set unsafe.accept.corruption=true to recreate them empty, which gives up their records", "known", strings.Join(known, ","))
	}
	n.lost.records = n.lost.records || n.lost.directories
	return nil
}

// recallDirectories rebuilds noteReplicaDirs from the broker's last registration if the first directory, which holds that note, was
// replaced while others remain. If all were replaced, the controller keeps the partitions offline.
func (n *Node) recallDirectories() error {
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

// saveReplicaDirs writes down which directories hold replicas (noteReplicaDirs). It runs before replicas are created in them.
func (n *Node) saveReplicaDirs() error {
	var now []string
	for _, d := range n.dirs {
		if d.dir == nil {
			now = append(now, splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))...) // its own id is one of these
		} else {
			now = append(now, idOf(d.dir))
		}
	}
	if n.lost.directories {
		now = append(now, splitIDs(n.dirs[0].dir.Note(noteReplicaDirs))...) // until forgetLostDirectories removes them
	}
	if len(now) == 1 {
		now = nil
	}
	slices.Sort(now)
	return n.dirs[0].dir.SetNote(noteReplicaDirs, strings.Join(slices.Compact(now), ","))
}

// forgetLostDirectories removes the lost directories from the note, once all replicas that were in them exist again.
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
		if d.damage != nil || d.engine != nil && d.engine.HasData() {
			return d.path
		}
	}
	return ""
}

func (n *Node) raftDir() string { return filepath.Join(n.settings.dirs[0], "raft") }

// joinCluster writes the cluster's id into all directories. It also removes the notes about directories that had failed and could be opened
// now: recovery has read their unsealed records from the disk, so these can be trusted again.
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

// directoryFailed is called by an engine that has failed. The node goes on with its other directories, or ends if none can serve.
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
		manager.DirFailed() // a manager that is made later finds out by itself
	}
}

// canServeLocked returns true if at least one directory can serve. The caller holds dirsMu.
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

// alive is the answer to /healthz: an error if no engine works.
func (n *Node) alive() (err error) {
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
	var sum log.Stats
	for e := range n.engines {
		sum.Add(e.Stats())
	}
	return sum
}

// partitionDirs returns the directories in the form that package partition needs.
func (n *Node) partitionDirs() (out []partition.Dir) {
	for _, d := range n.dirs {
		out = append(out, partition.Dir{Path: d.path, Directory: d.dir, Engine: d.engine, Err: d.offlineErr})
	}
	return out
}

// directoryIDs returns the ids of the open directories, for the registration.
func (n *Node) directoryIDs() (out [][16]byte) {
	for _, d := range n.dirs {
		if d.dir != nil {
			out = append(out, d.dir.ID())
		}
	}
	return out
}
