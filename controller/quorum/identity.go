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

// A copy of a node's disk has the node's id and directory id, and its own file lock. Only the network tells it from a node that has
// moved. So one rule applies to joins, to registrations, to addresses found by discovery and to a node's own start: no process takes
// over an identity while its previous holder responds.

// errHolderUncertain means that a takeover can be neither accepted nor rejected yet.
var errHolderUncertain = kafkaproto.ErrRequestTimedOut.With("cannot tell whether the node still runs at its previous address")

func errIdentityTaken(holder raft.Server) error {
	node, _ := nodeOf(holder.ID)
	return kafkaproto.ErrDuplicateBrokerRegistration.With("node id %d is taken by %s, which is running at %s. To move the node, stop that process first. "+
		"To add a node, use another node.id and an empty data directory", node, holder.ID, holder.Address)
}

// checkTakeover returns nil if the successor may replace the holder of a node id. Errors: DUPLICATE_BROKER_REGISTRATION, errHolderUncertain.
func (q *Quorum) checkTakeover(holder, successor raft.Server) error {
	if holder.Address == successor.Address || successor.ID == q.id && string(successor.Address) == q.options.Advertise {
		return nil // checkStart covers both
	}
	err := q.probeIdentity(holder)
	unanswered := q.stream.addresses.recordProbe(holder.ID, err, q.options.Env.Clock.Now())
	switch {
	case holder.ID == successor.ID && unanswered > movedAfter:
		return nil
	case isPaused(err):
		return errHolderUncertain
	case err != nil:
		return nil
	case holder.ID != successor.ID:
		return errIdentityTaken(holder)
	case q.probeIdentity(successor) != nil:
		return errHolderUncertain
	}
	// Both addresses may lead to one process that advertises a new name. Older releases have no process id, and count as one process.
	before, _ := q.statusOf(holder, false)
	now, _ := q.statusOf(successor, false)
	if before.Process != now.Process {
		return errIdentityTaken(holder)
	}
	return nil
}

// probeIdentity connects to exactly this address, and returns nil if the server responds there.
func (q *Quorum) probeIdentity(s raft.Server) error {
	conn, _, err := q.stream.callAt(string(s.Address), string(s.ID), purposeProbe, probeTimeout)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// isPaused reports whether a process has accepted a probe's connection, but has not responded.
func isPaused(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, os.ErrDeadlineExceeded) && !(ok && op.Op == "dial")
}

// checkRegistration also protects brokers that are not members of the quorum.
func (q *Quorum) checkRegistration(c controller.RegisterBroker) error {
	old, known := q.fsm.image.Load().Broker(c.ID)
	if !known || old.Incarnation == c.Incarnation || old.Site.Address == "" || c.Site.Address == "" {
		return nil
	}
	err := q.checkTakeover(serverOf(old), serverOf(&controller.Broker{ID: c.ID, Site: c.Site}))
	switch {
	case err != errHolderUncertain:
		return err
	case old.Fenced:
		return nil
	}
	return errIdentityTaken(serverOf(old)) // the successor retries until the holder's session has expired
}

// checkOwnIdentity fails if another process has this member's identity, at its stored or its advertised address. It runs before raft starts,
// so that a copy neither votes nor stands for election. The copy of a single node is a separate cluster, and may start.
func (q *Quorum) checkOwnIdentity() error {
	members, err := q.storedMembers()
	if err != nil || len(members) <= 1 && len(q.follower.remembered()) == 0 {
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

// displacedAt returns the address of a member that has stored another address for this node, or "".
func (q *Quorum) displacedAt() string {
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
