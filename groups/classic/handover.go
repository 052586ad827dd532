package classic

import (
	"strings"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Online migration between the classic and consumer group protocols (KIP-848).

// Member is a member as the other kind of group takes it over.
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

// Members returns the group's generation, and its members with what they were assigned last.
func (g *Group) Members() (generation int32, members []Member) {
	for _, mb := range g.order {
		members = append(members, Member{
			ID: mb.id, InstanceID: mb.instance, ClientID: mb.clientID, ClientHost: mb.clientHost, SessionTimeout: mb.sessionTimeout,
			RebalanceTimeout: mb.rebalanceTimeout, Protocols: mb.protocols, Assignment: mb.assignment,
		})
	}
	return g.generation, members
}

// HandOver ends the group, of which another kind has taken the members. Those that wait are told to join again.
func (g *Group) HandOver(s *machine.Step) {
	for _, mb := range g.order {
		g.answerJoin(s, mb, joinError(mb.id, kafkaproto.ErrRebalanceInProgress))
		mb.answerSync(s, SyncGroupAnswer{Err: kafkaproto.ErrRebalanceInProgress})
		mb.session.Stop(s)
	}
	g.clearJoinTimer(s)
	g.clearSyncTimer(s)
	g.Delete(s)
}

// TakeOver fills a new group with members, and writes its record. If their assignment is not the latest, a rebalance begins.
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
	g.moveTo(stable, s.Now)
	s.Record(g.Record())
	if rebalance {
		g.prepareRebalance(s, cause{text: "the last member of the consumer protocol has left"})
	}
}

// Check refuses a JoinGroup that no group accepts, of whatever kind.
func (o *Options) Check(in *JoinGroup) error {
	if in.SessionTimeout < o.MinSessionTimeout || o.MaxSessionTimeout > 0 && in.SessionTimeout > o.MaxSessionTimeout {
		return kafkaproto.ErrInvalidSessionTimeout
	}
	return fitsRecord(in)
}
