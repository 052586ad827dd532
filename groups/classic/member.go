package classic

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/machine"
)

// member is a member of a classic group. Kafka: ClassicGroupMember.
type member struct {
	id               string
	instance         *string // instance ID of a static member
	clientID         string
	clientHost       string
	rebalanceTimeout time.Duration
	sessionTimeout   time.Duration
	protocolType     string
	protocols        []Protocol // in order of preference; after a load, only the selected protocol
	assignment       []byte

	join, sync  delayedRequest // its waiting JoinGroup and SyncGroup
	isNew       bool           // it has not been part of a generation yet
	pendingSync bool           // it has not sent SyncGroup in this generation
	session     machine.Session
}

// newMember creates a member from a request. It copies all data that it retains.
func newMember(in *JoinGroup, id string) *member {
	return &member{
		id: strings.Clone(id), instance: cloneString(in.InstanceID), clientID: strings.Clone(in.ClientID),
		clientHost: strings.Clone(in.ClientHost), rebalanceTimeout: in.RebalanceTimeout, sessionTimeout: in.SessionTimeout,
		protocolType: strings.Clone(in.ProtocolType), protocols: cloneProtocols(in.Protocols),
	}
}

// successor returns a copy of a static member with a new member ID, and without its requests and session.
func (mb *member) successor(id string) *member {
	return &member{
		id: strings.Clone(id), instance: mb.instance, clientID: mb.clientID, clientHost: mb.clientHost,
		rebalanceTimeout: mb.rebalanceTimeout, sessionTimeout: mb.sessionTimeout,
		protocolType: mb.protocolType, protocols: mb.protocols, assignment: mb.assignment,
	}
}

// metadata returns the member's metadata for a protocol, or nil.
func (mb *member) metadata(protocol *string) []byte {
	if protocol == nil {
		return nil
	}
	for i := range mb.protocols {
		if mb.protocols[i].Name == *protocol {
			return mb.protocols[i].Metadata
		}
	}
	return nil
}

// hasSameProtocols reports whether ps equals the protocols that the member sent last, including their metadata.
func (mb *member) hasSameProtocols(ps []Protocol) bool {
	return slices.EqualFunc(mb.protocols, ps, func(a, b Protocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// isAwaitingResponse reports whether the member is blocked in a JoinGroup or SyncGroup. Such a member cannot send
// heartbeats, so it is not removed when its session expires; the response starts a new session. New members are not
// exempt: see newMemberJoinTimeout.
func (mb *member) isAwaitingResponse() bool { return !mb.isNew && (mb.join.waiting || mb.sync.waiting) }

func cloneString(s *string) *string {
	if s == nil {
		return nil
	}
	c := strings.Clone(*s)
	return &c
}

func cloneProtocols(ps []Protocol) []Protocol {
	out := make([]Protocol, len(ps))
	for i, p := range ps {
		out[i] = Protocol{Name: strings.Clone(p.Name), Metadata: bytes.Clone(p.Metadata)}
	}
	return out
}
