package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/nodes"
)

// Quorum recovery.
//
// A quorum that has permanently lost a majority of its voters cannot commit anything, not even a change of its voters.
// Recover rebuilds it offline from one surviving member. It replays the survivor's whole log, removes the lost voters
// from the metadata, and writes the result as a snapshot in which the survivor is the only voter. Entries that only the
// lost voters had are lost. The removed voters are fenced in case they return (voter_fence.go).
//
// Members that are kept may have more of the old log than the survivor. The recovered quorum therefore continues far
// beyond the survivor's term and index. The gap in the terms makes Raft reject every message of the old quorum. The gap
// in the indexes makes it replace each member's state with the recovered snapshot.
//
// For example, the survivor's log ends at index 100, and an observer has applied index 105. If the new log continued at
// 101, the observer would keep five batches in its image that the cluster does not have. The snapshot instead has index
// 100 + 2^32, so the observer is behind and installs it.
const (
	recoveredTerms   = 1 << 20
	recoveredIndexes = 1 << 32
)

// Recovery is the plan for rebuilding the quorum from one node.
type Recovery struct {
	ClusterID string
	Index     uint64 // of the survivor's last metadata entry
	WasFenced bool   // an earlier recovery has fenced the survivor
	Diverged  bool   // the survivor cannot apply the end of its log, and Index is that of the last applied entry
	Fenced    []int32
	Observers []int32 // other nodes that stay members, as non-voters
	Image     *controller.Image
	Losses    []controller.PartitionLoss
}

// Recover makes a stopped node the only voter of its cluster. The other voters become observers if they are in keep,
// and are fenced otherwise. Recover passes the plan to approve first, and changes nothing if that returns an error. Of
// the options it uses Env, Dir, NodeID, DirectoryID, Channel, Policy and Logger.
func Recover(o Options, keep []int32, approve func(Recovery) error) error {
	if err := requireDirectory(&o); err != nil {
		return fmt.Errorf("%w: run the command on a surviving voter", err)
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	q := &Quorum{options: o, id: raft.ServerID(serverID(o.NodeID, o.DirectoryID)), fatal: newFatal(nil, o.Logger)}
	q.fsm = newFSM(func(*controller.Image, controller.Changes) {}, q.fatal)
	q.fs = newFullFS(o.Env.FS.VFS(), func(bool) {})
	q.fs.close() // a write to a full disk fails instead of waiting
	if err := q.openDirectory(); err != nil {
		return err
	}
	return errors.Join((&recovery{q: q}).run(keep, approve), q.store.close())
}

// recovery holds the Raft state of the stopped node while it is being recovered.
type recovery struct {
	q       *Quorum
	members []raft.Server
	index   uint64
}

func (r *recovery) run(keep []int32, approve func(Recovery) error) error {
	q := r.q
	if err := r.replay(); err != nil {
		return err
	}
	if err := r.checkMembers(keep); err != nil {
		return err
	}
	var id kafkaproto.TopicID
	q.options.Env.Rand.Read(id[:])
	image := q.fsm.image.Load()
	o := controller.RecoverOptions{
		ID: fmt.Sprintf("%d.%s", recoveryNumber(image.RecoveryID())+1, id), Index: r.index + recoveredIndexes,
		Survivor: q.options.NodeID, LostVoters: map[int32]string{}, At: kafkaproto.Timestamp(q.options.Env.Clock.Now().UnixMilli()),
	}
	plan := Recovery{ClusterID: image.ClusterID(), Index: r.index, Diverged: q.Diverged()}
	if plan.Diverged {
		plan.Index = image.LastIndex()
	}
	var next raft.Configuration
	for _, s := range r.members {
		switch node, _ := nodeOf(s.ID); {
		case s.ID == q.id:
			s.Suffrage = raft.Voter
		case s.Suffrage == raft.Voter && !slices.Contains(keep, node):
			o.LostVoters[node] = string(s.ID)
			plan.Fenced = append(plan.Fenced, node)
			continue
		default:
			s.Suffrage = raft.Nonvoter
			plan.Observers = append(plan.Observers, node)
		}
		next.Servers = append(next.Servers, s)
		o.KeptServers = append(o.KeptServers, string(s.ID))
	}
	slices.Sort(plan.Fenced)
	slices.Sort(plan.Observers)
	var err error
	if _, plan.WasFenced, err = readMarker(&q.options, fencedFile); err != nil {
		return err
	}
	if plan.Image, plan.Losses, err = image.Recovered(o); err != nil {
		return err
	}
	if err := approve(plan); err != nil {
		return err
	}
	if err := r.checkStopped(); err != nil {
		return err
	}
	return r.write(plan.Image, next)
}

// replay applies the snapshot and the whole log. The survivor cannot know whether its last entries were committed. It
// keeps them, because the lost voters may have committed them and acted on them.
func (r *recovery) replay() error {
	q := r.q
	snapshot, err := q.snapshots.restoreNewest(q.fsm)
	if err != nil {
		return err
	}
	r.index = snapshot.Index
	r.members = snapshot.Configuration.Servers
	last, _ := q.store.LastIndex() // never fails
	for r.index < last {
		r.index++
		var entry raft.Log
		err := q.store.GetLog(r.index, &entry)
		switch {
		case err != nil:
		case entry.Type == raft.LogConfiguration:
			r.members = raft.DecodeConfiguration(entry.Data).Servers
		case entry.Type == raft.LogCommand:
			err = q.fsm.applyBatch(entry.Index, entry.Term, entry.Data)
		}
		if err != nil && !errors.Is(err, controller.ErrStale) {
			return fmt.Errorf("metadata entry %d: %w", r.index, err)
		}
	}
	if q.fsm.image.Load().ClusterID() == "" {
		return fmt.Errorf("%w in %s: run the command on a surviving voter", ErrNoState, q.options.Dir)
	}
	return nil
}

func (r *recovery) checkMembers(keep []int32) error {
	if !slices.ContainsFunc(r.members, func(s raft.Server) bool { return s.ID == r.q.id }) {
		return fmt.Errorf("%s is not a member of the quorum %s", replicaKey(r.q.id), replicaKeys(r.members))
	}
	for _, id := range keep {
		if !slices.ContainsFunc(r.members, func(s raft.Server) bool { node, _ := nodeOf(s.ID); return node == id }) {
			return fmt.Errorf("cannot keep node %d: it is not a member of the quorum %s", id, replicaKeys(r.members))
		}
	}
	return nil
}

// checkStopped returns an error if another member responds: the quorum may not be lost at all, and a recovery would
// split the cluster.
func (r *recovery) checkStopped() error {
	q := r.q
	dialer := stream{net: q.options.Env.Net, gate: nodes.Gate{Channel: q.options.Channel, Policy: q.options.Policy}, self: q.hello}
	plaintext := stream{net: q.options.Env.Net, self: q.hello}
	for _, s := range r.members {
		if s.ID == q.id {
			continue
		}
		conn, response, err := dialer.dialPeer(string(s.Address), "", purposeProbe, bootstrapProbeTimeout)
		if err != nil && !errors.Is(err, errRejected) {
			// An expired or untrusted certificate fails the handshake. A running node responds to a plaintext probe, if only to reject it.
			conn, response, err = plaintext.dialPeer(string(s.Address), "", purposeProbe, bootstrapProbeTimeout)
		}
		if err == nil {
			_ = conn.Close()
		}
		// A node of this cluster is running if it sends this cluster's ID. A node that rejects this one as
		// unauthenticated, or that has another secret, does not name its cluster, so it counts too.
		if response.ClusterID == q.hello("").ClusterID || response.ClusterID == "" && errors.Is(err, errRejected) || errors.Is(err, nodes.ErrSecret) {
			return fmt.Errorf("a node is still running at %s: stop all nodes before a recovery", s.Address)
		}
	}
	return nil
}

// write stores the recovered state. The snapshot is the commit point: after a crash before it, the node has only a
// higher term, and the recovery can be repeated.
func (r *recovery) write(image *controller.Image, members raft.Configuration) error {
	q := r.q
	term, err := q.store.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		return fmt.Errorf("raft term: %w", err)
	}
	// The other voters may have jumped to the clock's term while the survivor was down (vote_guard.go).
	term = max(term, clockTerm(q.options.Env.Clock.Now())) + recoveredTerms
	if err := q.store.SetUint64([]byte("CurrentTerm"), term); err != nil {
		return err
	}
	sink, err := q.snapshots.Create(1, image.LastIndex(), term, members, image.LastIndex(), nil)
	if err != nil {
		return err
	}
	if err := (&fsmSnapshot{image: image, fsm: q.fsm}).Persist(sink); err != nil {
		return err
	}
	if err := q.store.DeleteRange(0, r.index); err != nil {
		return err
	}
	return errors.Join(removeMarker(&q.options, fencedFile), removeMarker(&q.options, reloadFile))
}
