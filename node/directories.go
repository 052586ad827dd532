package node

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/datadirs"
	"github.com/streambus/streambus/partition"
)

// directory is one entry of log.dirs. It may be offline, as long as the metadata is available and one directory has a working engine.
type directory struct {
	path   string
	dir    *log.Directory // nil if the directory could not be opened; see offlineErr
	engine *log.Engine    // nil if its logs could not be opened; see offlineErr
	// offlineErr is the reason why startup did not bring the directory online. A failure at run time sets failed
	// instead.
	offlineErr error
	corruption error       // found by recovery in synced records; see openCorruptDirectories
	clean      bool        // it was closed cleanly, so recovery had nothing to do
	cacheID    string      // env.FS.CacheID
	failed     bool        // its engine has failed
	serving    atomic.Bool // startup has opened the quorum and the partition manager
}

// noteFailedDirs, in the meta.properties of the directories that still work, lists the IDs of those that have failed and have not been
// recovered since.
const noteFailedDirs = "streambus.failed.directories"

// splitIDs returns the directory IDs in a note.
func splitIDs(note string) []string {
	return slices.DeleteFunc(strings.Split(note, ","), func(s string) bool { return s == "" })
}

func idOf(d *log.Directory) string { return kafkaproto.TopicID(d.ID()).String() }

// openDirectories locks the data directories, validates them, and recovers their storage engines. All validation
// precedes the first recovery, so a misconfigured node does not modify any log.
//
// Package datadirs decides which directories are known, new, offline or lost.
// Corrupt directories are left to openCorruptDirectories, and takeOffline decides which errors fail the startup.
func (n *Node) openDirectories(context.Context) error {
	began := n.o.Env.Clock.Now()
	if err := n.openImport(); err != nil {
		return err
	}
	if err := n.rejectUnfinishedRestore(); err != nil {
		return err
	}
	if err := n.rejectKafkaData(); err != nil {
		return err
	}
	if err := n.rejectOldPeers(); err != nil {
		return err
	}
	var err error
	n.layout, err = datadirs.Open(datadirs.Options{
		Env: n.o.Env, NodeID: n.settings.nodeID, ClusterID: n.settings.clusterID, LogDirs: n.settings.dirs, MetadataDir: n.settings.metadataDir,
		Broker: n.settings.broker, HasPeers: len(n.settings.join) > 0 || len(n.settings.voters) > 1, AllowEmptyMetadata: n.settings.allowEmptyMetadata,
		HasImage: n.hasBootstrapImage,
	})
	if err != nil {
		return err
	}
	for _, d := range n.layout.Logs {
		n.dirs = append(n.dirs, &directory{path: d.Path, dir: d.Directory})
	}
	for i, d := range n.layout.Logs {
		if d.Err == nil {
			continue
		}
		if err := n.takeOffline(n.dirs[i], d.Err); err != nil {
			return err
		}
	}
	for _, d := range n.dirs {
		if d.dir == nil {
			continue
		}
		clearCaches(n.o.Env.FS, d.path)
		if err := n.openEngine(d, nil); err != nil {
			return err
		}
	}
	n.log.Info("data directories opened", "dirs", strings.Join(n.settings.dirs, ","), "took", n.o.Env.Clock.Now().Sub(began))
	if err := n.layout.MoveMetadata(n.log); err != nil { // after the engines, which can free space on a full disk
		return err
	}
	if d := n.layout.Metadata; !slices.Contains(n.layout.Logs, d) {
		n.running.Go(n.space.Keep(n.ctx, d.Path, func() (int64, int) { return 0, 0 }))
	}
	return nil
}

// clearCaches removes the previous process's cache files from a locked directory, because its recovery may need their space.
func clearCaches(f env.FS, dir string) {
	names, _ := f.List(filepath.Join(dir, cacheDir)) // most directories have no cache
	for _, name := range names {
		_ = f.RemoveAll(filepath.Join(dir, cacheDir, name)) // remotelog.New repeats this, and reports an error
	}
}

// backgroundEnv returns e for a component whose writes must not use the ballast.
func backgroundEnv(e env.Env, space *diskspace.Set) env.Env {
	e.FS = space.FS(diskspace.Background)
	return e
}

// without removes an ID from a list, in place.
func without(list []string, id string) []string {
	return slices.DeleteFunc(list, func(s string) bool { return s == id })
}

// takeOffline marks a directory as offline because of err, which makes the broker's registration unclean. It returns err, which fails the
// startup, if that indicates a misconfiguration or no other directory can serve.
func (n *Node) takeOffline(d *directory, err error) error {
	if datadirs.Misconfigured(err) {
		return err
	}
	n.dirsMu.Lock()
	d.offlineErr = err
	othersServe := n.canServeLocked()
	n.dirsMu.Unlock()
	if !othersServe {
		return err
	}
	n.lost.records = true
	n.log.Error("data directory is offline, its replicas are unavailable until it is repaired and the node restarts",
		"dir", d.path, "error", err)
	return nil
}

// checkLostDirectories determines whether directories that held replicas were replaced, or removed from log.dirs.
//
// Their replicas must not be recreated silently: an empty log of an only replica would hide the loss and reuse its offsets. The broker
// registers as unclean and copies the replicas from other brokers. Partitions without another in-sync replica stay offline until an
// unclean election or, if they have no other replica at all, unsafe.accept.corruption.
func (n *Node) checkLostDirectories() {
	if b, ok := n.quorum.Image().Broker(n.settings.nodeID); ok {
		n.layout.AddRegistered(b.Directories)
	}
	n.lost.directories = n.layout.Lost()
	if n.lost.directories {
		n.log.Error("data directories are missing, re-replicating their replicas from other brokers. Partitions without another in-sync " +
			"replica stay offline: mount the directories and restart. Only if they are permanently lost, keep the records of other replicas with " +
			"`streambus partition elect TOPIC:PARTITION --type unclean`. To recreate partitions with a single replica empty, which gives up their " +
			"records, start once with --set unsafe.accept.corruption=true")
	}
	n.lost.records = n.lost.records || n.lost.directories
}

// forgetLostDirectories forgets the lost directories once all of the broker's replicas exist again.
func (n *Node) forgetLostDirectories() error {
	if !n.lost.directories || !n.manager.Whole() {
		return nil
	}
	n.lost.directories = false
	return n.layout.ForgetLost(n.log)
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

func (n *Node) raftDir() string { return metadatadir.Raft(n.layout.Metadata.Path) }

// allDirs returns the log directories and the metadata directory.
func (s *settings) allDirs() []string { return metadatadir.All(s.dirs, s.metadataDir) }

// watchedDirs returns the directories whose writes the stall detector measures separately.
func (s *settings) watchedDirs(f env.FS) []string {
	if all := s.allDirs(); len(all) > len(s.dirs) {
		return all
	}
	found, _ := metadatadir.Find(f, s.dirs) // openDirectories reports the error
	return append(slices.Clone(s.dirs), metadatadir.Raft(cmp.Or(s.metadataDir, found, s.dirs[0])))
}

// joinCluster writes the cluster ID into all directories. It also removes from noteFailedDirs the directories that had
// failed and are online now: recovery has read their unsealed records from disk, so they can be trusted again.
func (n *Node) joinCluster(id string) error {
	for _, d := range append([]*datadirs.Dir{n.layout.Metadata}, n.layout.Logs...) {
		if d.Directory == nil {
			continue
		}
		if err := d.Directory.SetClusterID(id); err != nil {
			return fmt.Errorf("%w. Either its meta.properties or the raft directory in %s comes from a different data directory", err, n.layout.Metadata.Path)
		}
	}
	for _, d := range n.dirs {
		for _, o := range n.dirs {
			if d.dir == nil || d.engine == nil || o.dir == nil || !slices.Contains(splitIDs(o.dir.Note(noteFailedDirs)), idOf(d.dir)) {
				continue
			}
			n.log.Warn("previously failed data directory is back online", "dir", d.path)
			if err := d.epochNotes().DistrustCache(); err != nil { // the process may have been killed before closeEngines
				return err
			}
			if err := o.dir.SetNote(noteFailedDirs, strings.Join(without(splitIDs(o.dir.Note(noteFailedDirs)), idOf(d.dir)), ",")); err != nil {
				return err
			}
		}
	}
	return n.layout.Save(n.log)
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
// broker epoch, and would look like an old disk snapshot after their repair. It always has the metadata's directory, by which the
// controller recognizes the node.
func onlineDirectoryIDs(metadata *log.Directory, dirs []*directory) [][16]byte {
	out := [][16]byte{metadata.ID()}
	for _, d := range dirs {
		if d.dir != metadata && d.engine != nil && d.engine.Failed() == nil {
			out = append(out, d.dir.ID())
		}
	}
	return out
}
