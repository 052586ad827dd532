package quorum

// Replacement of diverged metadata (divergence.go).
//
// Neither Raft nor the broker can move to another history while it runs, so a reload takes two restarts of the node,
// which need no new process. Each step is durable, and can be repeated after a crash:
//
//  1. schedule copies the diverged image into divergedDir, and writes reloadFile. The node stops.
//  2. A node that starts with that file runs Raft, so that its vote and its log still count, but never becomes ready.
//     It fetches the active controller's snapshot into replacementDir (run), and stops again.
//  3. The next start replaces the node's snapshot with that one (install).
//
// The node keeps its term, its vote and every entry that it may have acknowledged in the cluster's history. Erasing its
// Raft state instead would make it a voter that has forgotten entries, which is how metadata diverges in the first
// place.

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	divergedDir    = "diverged"
	reloadFile     = "reload"
	replacementDir = "replacement"

	reloadPoll = 250 * time.Millisecond
	// reloadTimeout limits the transfer of a snapshot, including the time that the controller needs to take it.
	reloadTimeout = 5 * time.Minute
)

// reloader replaces this node's metadata with the active controller's.
type reloader struct {
	q *Quorum
	// fetching is set from the request for a snapshot on. Raft must not install a newer one meanwhile, because it would
	// delete the entries that follow the replacement.
	fetching atomic.Bool
}

func (r *reloader) path(name ...string) string {
	return filepath.Join(r.q.options.Dir, filepath.Join(name...))
}

// schedule is step 1. A metadata follower stores no metadata, so its restart is the whole reload.
func (r *reloader) schedule(cause error) error {
	o := &r.q.options
	image := r.q.fsm.image.Load()
	var contents bytes.Buffer
	kept := r.path(divergedDir, fingerprintOf(image).String()+".image")
	if err := errors.Join(image.WriteSnapshot(&contents), makeDir(env.PrivateVFS(o.Env.FS), r.path(divergedDir))); err != nil {
		return err
	}
	if err := env.WritePrivateFile(o.Env.FS, kept, contents.Bytes()); err != nil {
		return err
	}
	o.Logger.Error("metadata differs from the active controller's, reloading it", "reason", cause, "old_metadata", kept)
	if r.q.follower.view.Load() != nil {
		return nil
	}
	return env.WritePrivateFile(o.Env.FS, r.path(reloadFile), []byte(cause.Error()))
}

// DivergedImages returns the metadata that this node has set aside because it had diverged, until an operator deletes it.
// The node's logs may still reflect that history. An unreadable copy is returned as an empty image.
func (q *Quorum) DivergedImages() (images []*controller.Image) {
	fs := q.options.Env.FS
	names, _ := fs.List(q.reloader.path(divergedDir)) // usually there is no such directory
	for _, name := range names {
		contents, _ := fs.ReadFile(q.reloader.path(divergedDir, name))
		image, err := controller.ReadSnapshot(bytes.NewReader(contents))
		if err != nil {
			q.options.Logger.Warn("cannot read the diverged metadata", "file", q.reloader.path(divergedDir, name), "error", err)
			image = controller.NewImage()
		}
		images = append(images, image)
	}
	return images
}

// run is step 2. If this node wins an election meanwhile, it hands the leadership over, with its log.
func (r *reloader) run() {
	q := r.q
	for q.stream.pause(reloadPoll) {
		leader, _ := q.leader.watch()
		if !leader.known || leader.id == q.options.NodeID {
			q.StepDown()
			continue
		}
		r.fetching.Store(true)
		err := r.fetch(leader)
		if err == nil {
			q.stop(fmt.Errorf("%w: restarting with the metadata of node %d", controller.ErrDiverged, leader.id))
			return
		}
		r.fetching.Store(false)
		q.stream.reportRetry("metadata_reload", err, "controller", leader.id)
	}
}

// fetch stores the controller's snapshot in replacementDir.
func (r *reloader) fetch(leader leadership) error {
	q := r.q
	conn, _, err := q.stream.dialPeer(leader.address, leader.server, purposeSnapshot, dialTimeout)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), reloadTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	go q.leader.cancelOnNewLeader(ctx, leader, cancel) // the new leader may be this node, which must then hand over
	in := bufio.NewReader(conn)
	var meta raft.SnapshotMeta
	header, err := readFrame(in)
	if err == nil {
		err = json.Unmarshal(header.body, &meta)
	}
	if err != nil {
		return err
	}
	image, err := controller.ReadSnapshot(in)
	if err != nil {
		return err
	}
	replacement, err := openSnapshots(q.snapshots.fs, r.path(replacementDir), q.fatal, nil)
	if err != nil {
		return err
	}
	sink, err := replacement.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	if err != nil {
		return err
	}
	if err := (&fsmSnapshot{image: image, fsm: q.fsm}).Persist(sink); err != nil {
		return err
	}
	r.logLostTopics(image)
	return nil
}

// logLostTopics names the topics that only the diverged images have.
func (r *reloader) logLostTopics(current *controller.Image) {
	deleted := controller.DeletedTopics(current)
	for _, old := range r.q.DivergedImages() {
		for t := range old.Topics() {
			if _, exists := current.TopicByID(t.ID); !exists && !deleted[t.ID] {
				r.q.options.Logger.Warn("topic exists only in the diverged metadata", "topic", t.Name, "id", t.ID)
			}
		}
	}
}

// serve sends a new snapshot of the active controller: its header as JSON in a frame, and then the image.
func (r *reloader) serve(to *inboundConn) error {
	q := r.q
	if !q.leader.isActiveController() {
		return nil
	}
	if err := awaitFuture(q.raft.Load().Snapshot(), q.closing); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		q.raft.Load().Barrier(0) // for the next attempt: Raft takes no snapshot directly after a change of the members
		return err
	}
	list, err := q.snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	meta, image, err := q.snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer image.Close()
	header, _ := json.Marshal(meta) // cannot fail
	_ = to.conn.SetDeadline(time.Now().Add(reloadTimeout))
	_, err = io.Copy(to.conn, io.MultiReader(bytes.NewReader(frame{body: header}.bytes()), image))
	return err
}

// install is step 3, and runs before Raft starts. It reports whether the node still has to fetch a replacement.
//
// As in Raft's InstallSnapshot, the entries after the snapshot are kept if the log continues the snapshot.
// Otherwise the log has nothing of the cluster's history beyond the snapshot, and is deleted.
func (r *reloader) install() (pending bool, err error) {
	q := r.q
	vfs := q.snapshots.fs
	if _, pending, err = readMarker(&q.options, reloadFile); err != nil {
		return false, err
	}
	if !pending {
		return false, vfs.RemoveAll(r.path(replacementDir)) // left by a crash, or by an operator who has cancelled the reload
	}
	replacement := &snapshots{fs: vfs, dir: r.path(replacementDir), fatal: q.fatal}
	list, err := replacement.List()
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(list) == 0 {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	meta, image, err := replacement.Open(list[0].ID)
	if err != nil {
		return false, err
	}
	defer image.Close()
	sink, err := q.snapshots.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	if err != nil {
		return false, err
	}
	if _, err := io.Copy(sink, image); err != nil {
		return false, errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil { // removes the old snapshot, even if that has a higher index
		return false, err
	}
	obsolete, _ := q.store.LastIndex() // never fails
	if q.store.continues(logPosition{meta.Term, meta.Index}) {
		obsolete = meta.Index - 1
	}
	if err := errors.Join(q.store.DeleteRange(0, obsolete), syncDir(vfs, q.snapshots.dir)); err != nil {
		return false, err
	}
	if err := removeMarker(&q.options, reloadFile); err != nil {
		return false, err
	}
	q.options.Logger.Info("metadata reloaded from the active controller", "index", meta.Index)
	return false, vfs.RemoveAll(replacement.dir)
}

// continues reports whether the log has a snapshot's last entry or, as after Raft has installed that snapshot, begins right
// after it.
func (s *store) continues(snapshot logPosition) bool {
	var entry raft.Log
	if s.GetLog(snapshot.Index, &entry) == nil {
		return entry.Term == snapshot.Term
	}
	return s.GetLog(snapshot.Index+1, &entry) == nil && entry.Term >= snapshot.Term
}
