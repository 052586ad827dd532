package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
)

// Fencing of voters after a quorum recovery. This is unrelated to the fencing of brokers (failure_detection.go).
//
// A forced recovery (recover.go) removes voters without their knowledge. If they come back, they still have the old
// configuration, in which they may be a majority. For example, after node 1 of three was recovered alone, nodes 2 and 3
// could return and elect a second active controller.
//
// Every node of the recovered cluster therefore rejects their connections. A voter that gets this rejection stops, and
// a marker file keeps it from starting again. Only a response on a connection that the node itself has opened has that
// effect, so a peer cannot fence a node by connecting to it.
//
// The rejections are part of the cluster protocol, so their texts must not change.

const (
	fencedRejection           = "FENCED_VOTER"
	separateRecoveryRejection = fencedRejection + ": the quorum was recovered separately on two nodes"
	fencedFile                = "fenced"
	// noHistory replaces the recovery ID in the hello of a node that has no metadata yet.
	noHistory = "new"
)

// voterFence stops a node whose metadata is not the cluster's: a voter that a recovery has removed, or a node that has
// received a membership notice (split_guard.go).
type voterFence struct {
	q            *Quorum
	startedEmpty bool

	mu     sync.Mutex
	reason error
}

// history returns the recovery ID for this node's hello: that of its metadata, which is empty if the quorum was never
// recovered, or noHistory.
func (f *voterFence) history() string {
	image := f.q.fsm.image.Load()
	if f.startedEmpty && image.ClusterID() == "" {
		return noHistory
	}
	return image.RecoveryID()
}

// recoveryNumber returns the N of a recovery ID "N.RANDOM", which counts the recoveries of a cluster, or 0 for any
// other text.
func recoveryNumber(id string) int {
	prefix, _, _ := strings.Cut(id, ".")
	n, _ := strconv.Atoi(prefix)
	return n
}

// rejection returns the rejection for a fenced voter, or "" for any other caller. In a request, hello.Rejection holds
// the caller's history.
//
// A server ID that a recovery has fenced is accepted in two cases, in which the caller cannot have the old
// configuration. It sends noHistory after its Raft directory was removed so that it can rejoin, and it sends the
// current recovery ID once it has replicated the recovered metadata.
func (f *voterFence) rejection(caller hello) string {
	image := f.q.fsm.image.Load()
	// The same cluster and recovery number with another random part means that the quorum was recovered separately on
	// two nodes. Both continue with similar terms and indexes, so Raft could not distinguish their logs.
	if n := recoveryNumber(caller.Rejection); n > 0 && n == recoveryNumber(image.RecoveryID()) && caller.Rejection != image.RecoveryID() &&
		caller.ClusterID == image.ClusterID() {
		return separateRecoveryRejection
	}
	if !image.VoterFenced(caller.serverID()) || caller.Rejection == image.RecoveryID() || caller.Rejection == noHistory {
		return ""
	}
	return fencedRejection + ": the quorum was recovered without " + caller.serverID()
}

// checkResponse stops this node if a node of its own cluster has rejected it as fenced.
func (f *voterFence) checkResponse(address string, response hello) {
	cluster := f.q.hello("").ClusterID
	if !strings.HasPrefix(response.Rejection, fencedRejection) || cluster != "" && response.ClusterID != cluster {
		return
	}
	if response.Rejection == separateRecoveryRejection {
		f.stop(fencedFile, fmt.Errorf("this voter is fenced: the quorum was recovered twice, for this node and for node %d at %s. Do not delete any data "+
			"yet: both may have stopped. Stop all nodes, run `streambus cluster recover` again without --keep on only one of them, and start it. "+
			"If one has served clients, choose that one. Then replace the other, which discards the records that only it has", response.NodeID, address))
		return
	}
	f.stop(fencedFile, fmt.Errorf("this voter is fenced: node %d at %s reports that the quorum was recovered without it. Join the cluster with an empty "+
		"data directory, which discards this node's records. To keep the partition logs, remove only %s and join once with --set unsafe.allow.empty.metadata=true",
		response.NodeID, address, f.q.options.Dir))
}

// stop writes a marker file with the reason, and then fails the startup or shuts the node down. Only the first call has
// an effect.
func (f *voterFence) stop(marker string, reason error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reason != nil {
		return
	}
	o := &f.q.options
	f.reason = errors.Join(reason, env.WritePrivateFile(o.Env.FS, filepath.Join(o.Dir, marker), []byte(reason.Error())))
	f.q.stop(f.reason)
}

// err returns why this node was stopped, or nil.
func (f *voterFence) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reason
}

func readMarker(o *Options, name string) (text string, exists bool, err error) {
	data, err := o.Env.FS.ReadFile(filepath.Join(o.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	return string(data), err == nil, err
}

func removeMarker(o *Options, name string) error {
	if _, exists, err := readMarker(o, name); !exists {
		return err
	}
	return errors.Join(o.Env.FS.VFS().Remove(filepath.Join(o.Dir, name)), o.Env.FS.SyncDir(o.Dir))
}
