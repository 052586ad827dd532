package quorum

// Detection of diverged metadata.
//
// Raft assumes that a committed entry never changes. That fails if a majority forgets entries, as when a voter returns
// from a disk snapshot while the only other copy is unreachable (vote_guard.go). A node that has applied the lost
// entries then has metadata of another history. A bug, or a snapshot that an earlier release took in that state, has
// the same effect. A node finds out in one of three ways:
//
//   - Raft truncates entries that the node has applied (logTruncated). It would not apply their replacements.
//   - A committed batch does not fit its image (misfit).
//   - Its checksum differs from that of the cluster at the same index (compare). Each node checks that before it
//     becomes ready or the controller, after each election, and periodically.
//
// The cluster's checksum is the one that a majority of the voters has, or else the active controller's. So a diverged
// controller is outvoted instead of spreading its metadata, and the nodes converge even if no majority agrees.
//
// From then on the node applies no batch, serves no metadata and does not act as the controller. It stops, and replaces
// its metadata during the next start (reload.go).

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const (
	// majorityTimeout is how long a node that differs from the controller waits for lagging voters, which might outvote
	// the controller.
	majorityTimeout = time.Second
	majorityPoll    = 100 * time.Millisecond
)

// fingerprint identifies a metadata image. The zero value means that the image is unknown.
type fingerprint struct {
	Index    uint64 `json:"index"`
	Checksum uint64 `json:"checksum"`
}

func fingerprintOf(img *controller.Image) fingerprint {
	return fingerprint{img.LastIndex(), img.Checksum()}
}

func (f fingerprint) known() bool { return f != fingerprint{} }

func (f fingerprint) String() string { return fmt.Sprintf("%d-%016x", f.Index, f.Checksum) }

// divergence detects that this node's metadata differs from the cluster's.
type divergence struct {
	q         *Quorum
	installed atomic.Uint64 // index of the last snapshot that this process has loaded or received
	due       chan struct{} // requests a comparison now
	caughtUp  atomic.Bool   // the node's readiness waits for a comparison
	compared  atomic.Bool   // that comparison has ended

	differsSince time.Time // of the current series of undecided comparisons; only run uses it
}

// found reports whether the metadata is known to have diverged.
func (d *divergence) found() bool { return d.q.fsm.frozen.Load() }

func (d *divergence) compareSoon() {
	select {
	case d.due <- struct{}{}:
	default:
	}
}

// allowsReady is called once the node has caught up, and until it returns true. A comparison that fails for lack of a
// connection counts too: it is repeated later, and must not keep a voter from starting.
func (d *divergence) allowsReady() bool {
	if !d.caughtUp.Swap(true) {
		d.compareSoon()
	}
	return d.compared.Load()
}

// allowsTakeover is called before this node becomes the active controller. A node that wins the first election after its
// start has not been compared with any other yet, and must be before its first batch: that batch might not fit the
// metadata of the intact voters.
func (d *divergence) allowsTakeover() bool {
	q := d.q
	for end := time.Now().Add(majorityTimeout + 2*q.RoundTrip()); !d.compared.Load() && !d.found() && q.LatestImage().ClusterID() != ""; {
		ctx, cancel := context.WithDeadline(q.stream.lifetime(), end)
		index, own := q.fsm.position()
		majority, lagging := d.poll(ctx, index, own)
		cancel()
		if majority.known() {
			d.conclude(index, own, majority)
		}
		if !lagging || time.Now().After(end) || !q.stream.pause(readyPoll) {
			d.compared.Store(true)
		}
	}
	return !d.found()
}

// run compares checksums until the metadata has diverged or the quorum closes.
func (d *divergence) run() {
	q := d.q
	for !d.found() {
		leader, changed := q.leader.watch()
		wait := q.stream.standby.pingInterval()
		if caughtUp := d.caughtUp.Load(); leader.leading || leader.known && leader.id != q.options.NodeID {
			if !d.compare(leader) {
				wait = majorityPoll
			} else if caughtUp && !d.compared.Swap(true) {
				q.driver.wake()
			}
		}
		select {
		case <-time.After(wait):
		case <-changed:
		case <-d.due:
		case <-q.closing:
			return
		}
	}
}

// compare compares this node's checksum with the cluster's. It returns false if it has to be repeated soon. Usually it
// takes one request to the controller; only the controller itself, and a node that differs from it, poll all voters.
func (d *divergence) compare(leader leadership) (decided bool) {
	q := d.q
	ctx, cancel := context.WithTimeout(q.stream.lifetime(), probeTimeout+6*q.RoundTrip())
	defer cancel()
	index, own := q.fsm.position()
	expected := own
	if !leader.leading {
		expected = fingerprint{}
		if l, err := q.forwarder.heartbeats.get(ctx, leader); err == nil {
			expected, _ = requestFingerprint(ctx, l, index)
		}
	}
	if leader.leading || expected.known() && expected != own {
		majority, lagging := d.poll(ctx, index, own)
		expected = cmp.Or(majority, expected)
		if expected != own && lagging {
			d.differsSince = cmp.Or(d.differsSince, time.Now())
			if time.Since(d.differsSince) < majorityTimeout+2*q.RoundTrip() {
				return false
			}
		}
	}
	d.differsSince = time.Time{}
	if expected.known() {
		d.conclude(index, own, expected)
	}
	return true
}

// conclude acts on the cluster's fingerprint after an entry. If it is this node's, the cluster has ignored the same
// batches.
func (d *divergence) conclude(index uint64, own, expected fingerprint) {
	if expected != own {
		d.declare(fmt.Errorf("after entry %d, this node has index and checksum %v, and the cluster has %v", index, own, expected))
	} else if now, _ := d.q.fsm.position(); now == index {
		d.q.fsm.missesBase.Store(false)
	}
}

// poll returns the fingerprint that a majority of the voters had after an entry. If there is none, it reports whether a
// reachable voter has not got to that entry yet.
func (d *divergence) poll(ctx context.Context, index uint64, own fingerprint) (majority fingerprint, lagging bool) {
	voters := votersOf(d.q.servers())
	var (
		mu       sync.Mutex
		requests sync.WaitGroup
	)
	counts := map[fingerprint]int{}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	count := func(f fingerprint) {
		mu.Lock()
		defer mu.Unlock()
		if counts[f]++; f.known() && counts[f] > len(voters)/2 {
			majority = f
			cancel() // a silent voter must not delay the result
		}
	}
	for _, voter := range voters {
		if voter.ID == d.q.id {
			count(own)
		} else if l := d.q.stream.standby.link(voter.ID); l != nil {
			requests.Go(func() {
				if f, ok := requestFingerprint(ctx, l, index); ok {
					count(f)
				}
			})
		}
	}
	requests.Wait()
	return majority, !majority.known() && counts[fingerprint{}] > 0
}

// requestFingerprint returns a node's fingerprint after an entry. It returns false if the node does not respond, or has
// diverged itself.
func requestFingerprint(ctx context.Context, l *link, index uint64) (f fingerprint, ok bool) {
	request, _ := json.Marshal(index) // cannot fail
	response, err := l.request(ctx, reqChecksum, request, nil)
	_, body, _ := response.splitIndex()
	if err != nil || response.kind != respValue || json.Unmarshal(body, &f) != nil {
		return fingerprint{}, false
	}
	return f, true
}

// serve responds to reqChecksum.
func (d *divergence) serve(f frame) frame {
	var index uint64
	if err := json.Unmarshal(f.body, &index); err != nil || d.found() {
		return frame{id: f.id, kind: respNotLeader}
	}
	body, err := json.Marshal(d.fingerprintAt(index))
	return responseFrame(f, 0, body, err)
}

// fingerprintAt returns the fingerprint of this node's image after an entry that the caller has applied.
//
// If this node has not reached that entry, it is usually about to. But the active controller's log has every committed
// entry. If it has no batch at that index, the caller's history is another one, and the current image shows that.
func (d *divergence) fingerprintAt(index uint64) fingerprint {
	q := d.q
	isBatch := func() bool {
		var entry raft.Log
		return q.store.GetLog(index, &entry) == nil && entry.Type == raft.LogCommand
	}
	if reached, _ := q.fsm.position(); index > reached && (!q.leader.isActiveController() || isBatch() || !q.confirmations.confirmLeadership()) {
		return fingerprint{}
	}
	return q.fsm.recent.fingerprintAt(index)
}

// logTruncated is called before Raft truncates the log from an index on. Entries below an installed snapshot may be
// leftovers that were never applied, so only a comparison can tell.
func (d *divergence) logTruncated(from uint64) {
	r := d.q.raft.Load()
	switch {
	case r == nil || from > r.AppliedIndex():
	case from > d.installed.Load():
		d.declare(fmt.Errorf("the cluster has replaced entries that this node has applied: %d to %d", from, r.AppliedIndex()))
	default:
		d.compareSoon()
	}
}

// misfit is called for a batch that does not fit the image. It returns false on a sole voter, which has no other
// metadata to load.
func (d *divergence) misfit(err error) bool {
	if d.q.raft.Load() == nil || onlyVoter(raft.Configuration{Servers: d.q.servers()}, d.q.id) {
		return false
	}
	d.declare(err)
	return true
}

// declare withdraws this node. Only the first call has an effect.
func (d *divergence) declare(cause error) {
	q := d.q
	if q.fsm.frozen.Swap(true) {
		return
	}
	q.driver.wake()
	if err := q.reloader.schedule(cause); err != nil {
		q.fatal.report(errors.Join(fmt.Errorf("the metadata has diverged: %w", cause), err))
		return
	}
	q.stop(fmt.Errorf("%w: %v", controller.ErrDiverged, cause))
}
