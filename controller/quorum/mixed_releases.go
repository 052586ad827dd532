package quorum

// Nodes work together only with those of the previous release.
//
// Both hellos of a connection name their sender's release, and the newer node rejects a peer that is too old. A node that was upgraded too
// far would notice that only after it has recovered its logs, which the old binary may then be unable to read. So before the first start
// with this release, CheckPeers probes the other nodes. Only running nodes count, so a stopped cluster of any release starts.
//
// Code that exists only for the previous release has a comment that begins with "Fallback for release" and its name. A test in test/arch
// lists those that must go when previousRelease is raised. Readers of stored data are not fallbacks, and never go.

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security/nodes"
)

// release is the N of the releases 0.N.x. It is 0 for a node that does not name its release.
type release uint8

const (
	previousRelease release = 10
	thisRelease             = previousRelease + 1
)

func (r release) String() string { return fmt.Sprintf("0.%d.0", uint8(r)) }

// releaseFile names the last release with which the node has been in its cluster. It only saves the probes of CheckPeers.
const releaseFile = "release"

var errOldRelease = fmt.Errorf("runs a release before %[1]v, which cannot work with %[2]v: upgrade all nodes to %[1]v first, "+
	"or stop all nodes before you start the first with %[2]v (docs/upgrading.md)", previousRelease, thisRelease)

// checkRelease returns errRejected and errOldRelease if a node that has accepted a hello is too old.
func checkRelease(address string, response hello) error {
	// Fallback for release 0.10.0: it names no release, but is the first that supports level 9.
	hasLevel9 := slices.ContainsFunc(response.Info.features, func(f controller.FeatureRange) bool {
		return f.Name == controller.StreambusVersion && f.Max >= 9
	})
	if response.Info.release >= previousRelease || (response.Info.release == 0 && hasLevel9) {
		return nil
	}
	return fmt.Errorf("%w: node %d at %s %w", errRejected, response.NodeID, address, errOldRelease)
}

// releaseRejection returns the rejection for a caller that is too old, or "".
func (s *stream) releaseRejection(caller hello) string {
	if caller.Release >= previousRelease || (caller.Release == 0 && !s.isOldCaller(caller)) {
		return ""
	}
	return fmt.Sprintf("node %d %v", caller.NodeID, errOldRelease)
}

// Fallback for release 0.10.0: its requests are identical to those of 0.9.0, so only the response to a probe tells them apart. From the next
// release on, a caller that names no release is too old.
type oldCallers struct {
	mu        sync.Mutex
	addresses map[raft.ServerID]string // of the nodes that were too old at their last probe
}

// maxCallerProbeWait is less than the timeout of any step of the caller's handshake. A later result applies to its next connection.
const maxCallerProbeWait = 500 * time.Millisecond

// isOldCaller probes a caller that names no release. The purposes that give no access to the quorum need no probe. A node whose address is
// unknown can only join, and serveJoin probes it then.
func (s *stream) isOldCaller(caller hello) bool {
	if slices.Contains([]byte{purposeProbe, purposeCallback, purposeClient}, caller.Purpose) {
		return false
	}
	id := raft.ServerID(caller.serverID())
	address := cmp.Or(s.oldCallers.addressOf(id), s.addresses.lookup(string(id)))
	if known, err := s.memberOf(caller.NodeID); address == "" && err == nil && known.ID == id {
		address = string(known.Address)
	}
	return address != "" && s.probeRelease(id, address, maxCallerProbeWait)
}

// probeRelease reports whether a node is too old, according to the last probe that has ended within the wait.
func (s *stream) probeRelease(id raft.ServerID, address string, wait time.Duration) (old bool) {
	done := make(chan struct{})
	s.running.Go(func() {
		defer close(done)
		conn, _, err := s.dialPeerAt(address, string(id), purposeProbe, probeTimeout)
		if err == nil {
			_ = conn.Close()
		}
		s.oldCallers.record(id, address, errors.Is(err, errOldRelease))
	})
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
	return s.oldCallers.addressOf(id) != ""
}

func (c *oldCallers) addressOf(id raft.ServerID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addresses[id]
}

func (c *oldCallers) record(id raft.ServerID, address string, old bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !old {
		delete(c.addresses, id)
		return
	}
	if c.addresses == nil {
		c.addresses = map[raft.ServerID]string{}
	}
	c.addresses[id] = address
}

// storeRelease is called once the node has the committed metadata.
func storeRelease(o *Options) {
	if !IsUpgrade(o.Env.FS, o.Dir) {
		return
	}
	// A failure is only logged, because a node must be able to start on a full disk.
	if err := env.WritePrivateFile(o.Env.FS, filepath.Join(o.Dir, releaseFile), []byte(thisRelease.String())); err != nil {
		o.Logger.Warn("cannot store the release, retrying at the next start", "error", err)
	}
}

// IsUpgrade reports whether the node with a Raft directory has yet to be in its cluster with this release.
func IsUpgrade(fs env.FS, dir string) bool {
	stored, _ := fs.ReadFile(filepath.Join(dir, releaseFile)) // releases up to 0.10.0 write none
	return string(stored) != thisRelease.String()
}

// CheckPeers returns an error if a configured or stored peer of a stopped node is running a release that is too old. It changes nothing in
// the directory. Of the options it uses Env, Dir, NodeID, Voters, Join, Servers, Channel and Policy.
func CheckPeers(o Options) error {
	q := &Quorum{options: o}
	peers := map[string]raft.ServerID{} // by address; the ID is empty if any node counts
	for _, address := range append(q.seedAddresses(), o.Servers...) {
		peers[address] = ""
	}
	// Open reports a directory that is locked or unreadable, with the remedy.
	stored, _ := q.readStoredPeers()
	for _, s := range stored {
		if _, configured := peers[string(s.Address)]; !configured {
			peers[string(s.Address)] = s.ID
		}
	}
	dialer := stream{
		net: o.Env.Net, gate: nodes.Gate{Channel: o.Channel, Policy: o.Policy},
		self: func(string) hello { return hello{NodeID: o.NodeID} },
	}
	results := make(chan error, len(peers))
	for address, id := range peers {
		go func() {
			conn, response, err := dialer.dialPeerAt(address, "", purposeProbe, probeTimeout)
			if err == nil {
				_ = conn.Close()
			}
			if !errors.Is(err, errOldRelease) || (id != "" && string(id) != response.serverID()) {
				err = nil
			}
			results <- err
		}()
	}
	var first error
	for range peers {
		first = cmp.Or(first, <-results)
	}
	return first
}

// readStoredPeers returns the members in a directory that is not open. Those of a metadata follower have no IDs.
func (q *Quorum) readStoredPeers() (_ []raft.Server, err error) {
	o := &q.options
	fs := o.Env.FS.VFS()
	q.fatal = newFatal(nil, slog.New(slog.DiscardHandler))
	q.fs = newFullFS(fs, func(bool) {})
	q.fs.close() // a write to a full disk fails instead of waiting
	options := storeOptions(q.fs)
	options.ReadOnly = true
	q.store, err = openStoreWith(fs.PathJoin(o.Dir, "store"), options, q.fatal)
	if err != nil {
		return nil, err
	}
	q.snapshots = &snapshots{fs: fs, dir: fs.PathJoin(o.Dir, "snapshots"), fatal: q.fatal}
	peers, err := q.storedMembers()
	for _, address := range (&follower{q: q}).storedAddresses() {
		peers = append(peers, raft.Server{Address: raft.ServerAddress(address)})
	}
	return peers, errors.Join(err, q.store.close())
}
