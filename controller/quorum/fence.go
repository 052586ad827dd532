package quorum

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/streambus/streambus/internal/env"
)

// A forced recovery (recover.go) removes voters without their consent. If they come back, they still have the old configuration, in
// which they may be a majority. Every node of the recovered cluster therefore rejects their calls. A voter that gets this response
// stops, and a marker file keeps it from starting again. Only a response to the node's own call has that effect, never a request.

const (
	fencedRefusal = "FENCED_VOTER"
	rivalRefusal  = fencedRefusal + ": the quorum was recovered separately on two nodes"
	fencedFile    = "fenced"
	// noHistory replaces the recovery id in the hello of a node that has no metadata yet.
	noHistory = "new"
)

// fence stops a node whose metadata is not the cluster's.
type fence struct {
	q            *Quorum
	startedEmpty bool

	mu     sync.Mutex
	reason error
}

// history identifies the metadata that this node has, for its hello.
func (f *fence) history() string {
	image := f.q.fsm.image.Load()
	if f.startedEmpty && image.ClusterID() == "" {
		return noHistory
	}
	return image.RecoveryID()
}

// recoveryNumber returns the N of a recovery id "N.RANDOM", which counts the recoveries of a cluster, or 0 for any other text.
func recoveryNumber(id string) int {
	prefix, _, _ := strings.Cut(id, ".")
	n, _ := strconv.Atoi(prefix)
	return n
}

// refusal returns the response to a fenced voter, or "" for any other caller.
func (f *fence) refusal(caller hello) string {
	image := f.q.fsm.image.Load()
	// Two recoveries of the same quorum continue with the same terms and indexes, so raft could not tell their logs apart.
	if n := recoveryNumber(caller.Refusal); n > 0 && n == recoveryNumber(image.RecoveryID()) && caller.Refusal != image.RecoveryID() &&
		caller.ClusterID == image.ClusterID() {
		return rivalRefusal
	}
	if !image.VoterFenced(caller.serverID()) || caller.Refusal == image.RecoveryID() || caller.Refusal == noHistory {
		return ""
	}
	return fencedRefusal + ": the quorum was recovered without " + caller.serverID()
}

// checkResponse stops this node if a node of its cluster says that it is fenced.
func (f *fence) checkResponse(address string, response hello) {
	cluster := f.q.hello("").ClusterID
	if !strings.HasPrefix(response.Refusal, fencedRefusal) || cluster != "" && response.ClusterID != cluster {
		return
	}
	if response.Refusal == rivalRefusal {
		f.stop(fencedFile, fmt.Errorf("this voter is fenced: the quorum was recovered twice, for this node and for node %d at %s. Do not delete any data "+
			"yet: both may have stopped. Stop all nodes, run `streambus cluster recover` again without --keep on only one of them, and start it. "+
			"If one has served clients, choose that one. Then replace the other, which discards the records that only it has", response.NodeID, address))
		return
	}
	f.stop(fencedFile, fmt.Errorf("this voter is fenced: node %d at %s reports that the quorum was recovered without it. Join the cluster with an empty "+
		"data directory, which discards this node's records. To keep the partition logs, remove only %s and join once with --set unsafe.allow.empty.metadata=true",
		response.NodeID, address, f.q.options.Dir))
}

// stop writes a marker file with the reason, and fails the start or ends the node.
func (f *fence) stop(marker string, reason error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reason != nil {
		return
	}
	o := &f.q.options
	f.reason = errors.Join(reason, env.WritePrivateFile(o.Env.FS, filepath.Join(o.Dir, marker), []byte(reason.Error())))
	f.q.refuseJoin(f.reason)
	if o.OnFenced != nil {
		o.OnFenced(f.reason)
	}
}

// err returns why this node was stopped, or nil.
func (f *fence) err() error {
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
