package quorum

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Node identity.
//
// A copy of a node's disk has the same node ID and directory ID, and its own file lock. Nothing on the disk
// distinguishes it from a node that has moved to a new address. If both processes ran, one voter could vote twice, and
// two brokers would serve as the same replica.
//
// The only difference is whether the original still responds. So one rule applies to joins, to broker registrations, to
// discovered addresses and to a node's own start: no process takes over an identity while its previous holder responds.
//
// For example, node 2 is stored with address A, and a process at B joins as node 2. If A refuses connections, the node
// has moved, and B is stored. If another process responds at A as node 2, the one at B is a copy and gets
// DUPLICATE_BROKER_REGISTRATION.

// errHolderUncertain means that a takeover can be neither accepted nor rejected yet.
var errHolderUncertain = kafkaproto.ErrRequestTimedOut.With("cannot determine whether the node still runs at its previous address")

func errIdentityTaken(holder raft.Server) error {
	node, _ := nodeOf(holder.ID)
	return kafkaproto.ErrDuplicateBrokerRegistration.With("node id %d is taken by %s, which is running at %s. To move the node, stop that process first. "+
		"To add a node, use another node.id and an empty data directory", node, holder.ID, holder.Address)
}

// identities applies the rule above.
type identities struct{ q *Quorum }

// checkTakeover returns nil if successor may replace holder, the current owner of a node ID. Otherwise it returns
// DUPLICATE_BROKER_REGISTRATION or errHolderUncertain. It probes the holder's address, and decides in this order:
//
//  1. The address has accepted connections without responding for more than movedAfter, and the successor has the same
//     directory. The node is assumed to have moved, and to have left a proxy or another service at its old address.
//  2. The address accepts connections without responding, in any other case. The holder may only be paused, so the
//     result is uncertain.
//  3. The probe fails in another way: the address is unreachable, refuses connections or belongs to another node. The
//     holder is assumed gone.
//  4. The holder responds, and the successor has another directory. Two nodes are configured with the same node ID.
//  5. The holder responds, but the successor's address does not. The two cannot be compared yet.
//  6. Both respond with the same server ID. Their process IDs show whether this is a copy, or one process with two
//     addresses.
func (i *identities) checkTakeover(holder, successor raft.Server) error {
	q := i.q
	if holder.Address == successor.Address || successor.ID == q.id && string(successor.Address) == q.options.Advertise {
		// No probe is needed if the address is unchanged, or if the successor is this process. checkOwnIdentity covers
		// both cases when the successor starts.
		return nil
	}
	err := i.probeIdentity(holder)
	unresponsiveFor := q.stream.addresses.recordProbe(holder.ID, err, q.options.Env.Clock.Now())
	switch {
	case holder.ID == successor.ID && unresponsiveFor > movedAfter:
		return nil
	case isPaused(err):
		return errHolderUncertain
	case err != nil:
		return nil
	case holder.ID != successor.ID:
		return errIdentityTaken(holder)
	case i.probeIdentity(successor) != nil:
		return errHolderUncertain
	}
	// Both addresses may lead to one process that advertises a new name.
	holderStatus, _ := q.statusOf(holder, false)
	successorStatus, _ := q.statusOf(successor, false)
	if holderStatus.Process != successorStatus.Process {
		return errIdentityTaken(holder)
	}
	return nil
}

// probeIdentity returns nil if the server responds at exactly this address. It ignores discovered addresses.
func (i *identities) probeIdentity(s raft.Server) error {
	return errUnlessRunning(i.q.stream.dialPeerAt(string(s.Address), string(s.ID), purposeProbe, probeTimeout))
}

// errUnlessRunning takes the results of a probe for a server, and returns nil if that server has responded. One whose release is too old is rejected,
// but still holds its node ID and its data.
func errUnlessRunning(conn net.Conn, _ hello, err error) error {
	if err == nil {
		_ = conn.Close()
	}
	if errors.Is(err, errOldRelease) {
		return nil
	}
	return err
}

// isPaused reports whether a probe's error means that the connection was accepted, but the handshake timed out. The
// kernel accepts connections for a paused process.
func isPaused(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, os.ErrDeadlineExceeded) && !(ok && op.Op == "dial")
}

// checkRegistration applies the rule for taking over a node ID (checkTakeover) to a broker registration, which also
// protects brokers that are not members of the quorum.
//
// There is no takeover if the broker is new, or if the same process repeats its registration. A registration without an
// address cannot be checked. An uncertain result is decided by the holder's session: the successor is accepted once the
// holder is fenced.
func (i *identities) checkRegistration(c controller.RegisterBroker) error {
	old, known := i.q.fsm.image.Load().Broker(c.ID)
	if !known || old.Incarnation == c.Incarnation || old.Site.Address == "" || c.Site.Address == "" {
		return nil
	}
	err := i.checkTakeover(serverOf(old), serverOf(&controller.Broker{ID: c.ID, Site: c.Site}))
	switch {
	case err != errHolderUncertain:
		return err
	case old.Fenced:
		return nil
	}
	return errIdentityTaken(serverOf(old)) // the successor retries until the holder's session has expired
}

// checkOwnIdentity returns an error if another process has this node's identity, at its stored or its advertised
// address. It runs before Raft starts, so that a copy neither votes nor campaigns. The copy of a single-node cluster is
// a separate cluster, and may start.
func (i *identities) checkOwnIdentity() error {
	q := i.q
	members, err := q.storedMembers()
	if err != nil || len(members) <= 1 && len(q.follower.storedAddresses()) == 0 {
		return err
	}
	addresses := []raft.ServerAddress{raft.ServerAddress(q.options.Advertise)}
	for _, s := range members {
		if s.ID == q.id {
			addresses = append(addresses, s.Address)
		}
	}
	for _, address := range slices.Compact(addresses) {
		holder := raft.Server{ID: q.id, Address: address}
		if string(address) == q.options.Listener.Addr().String() {
			continue
		}
		if status, err := q.statusOf(holder, false); err == nil && status.Process != q.options.process {
			return fmt.Errorf("this data directory is a copy of a running node's: %w", errIdentityTaken(holder))
		}
	}
	return nil
}

// findMemberWithWrongAddress returns the address of a member that has a leader and has stored another address for this
// node, or "" if there is none.
func (i *identities) findMemberWithWrongAddress() string {
	q := i.q
	for _, s := range q.servers() {
		if s.ID == q.id {
			continue
		}
		if status, err := q.statusOf(s, false); err == nil && status.HasLeader && status.CallerAddress != "" && status.CallerAddress != q.options.Advertise {
			return string(s.Address)
		}
	}
	return ""
}
