package classic

import (
	"strings"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// This file implements online migration between the classic and consumer group protocols (KIP-848).

// Member is the form in which a member migrates between a classic group and a consumer group.
type Member struct {
	ID               string
	InstanceID       *string
	ClientID         string
	ClientHost       string
	SessionTimeout   time.Duration
	RebalanceTimeout time.Duration
	Protocols        []Protocol
	Assignment       []byte
}

// Members returns the group's generation, and its members with their latest assignments.
func (g *Group) Members() (generation int32, members []Member) {
	for _, mb := range g.order {
		members = append(members, Member{
			ID: mb.id, InstanceID: mb.instance, ClientID: mb.clientID, ClientHost: mb.clientHost, SessionTimeout: mb.sessionTimeout,
			RebalanceTimeout: mb.rebalanceTimeout, Protocols: mb.protocols, Assignment: mb.assignment,
		})
	}
	return g.generation, members
}

// HandOver deletes the group after its members have migrated to a consumer group. Waiting requests fail with
// REBALANCE_IN_PROGRESS, so that their members rejoin.
func (g *Group) HandOver(s *machine.Step) {
	for _, mb := range g.order {
		g.respondToJoin(s, mb, joinError(mb.id, kafkaproto.ErrRebalanceInProgress))
		mb.respondToSync(s, SyncGroupResponse{Err: kafkaproto.ErrRebalanceInProgress})
		mb.session.Stop(s)
	}
	g.clearJoinTimer(s)
	g.clearSyncTimer(s)
	g.Delete(s)
}

// TakeOver fills a new group with the members of a downgraded consumer group, and writes its record. The caller sets
// rebalance if their assignment is stale.
func (g *Group) TakeOver(s *machine.Step, generation int32, members []Member, rebalance bool) {
	g.generation = generation
	for _, m := range members {
		mb := &member{
			id: strings.Clone(m.ID), instance: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost, sessionTimeout: m.SessionTimeout,
			rebalanceTimeout: m.RebalanceTimeout, protocolType: consumerProtocol, protocols: m.Protocols, assignment: m.Assignment,
		}
		g.add(mb)
		g.newSession(s, mb)
	}
	protocol := g.chooseProtocol()
	g.protocol = &protocol
	g.readSubscriptions()
	g.transitionTo(stable, s.Now)
	s.Record(g.Record())
	if rebalance {
		g.prepareRebalance(s, rebalanceReason{text: "the last member of the consumer protocol has left"})
	}
}

// Check rejects a JoinGroup that is invalid for any group, classic or consumer.
func (o *Options) Check(in *JoinGroup) error {
	if in.SessionTimeout < o.MinSessionTimeout || o.MaxSessionTimeout > 0 && in.SessionTimeout > o.MaxSessionTimeout {
		return kafkaproto.ErrInvalidSessionTimeout
	}
	return fitsRecord(in)
}
