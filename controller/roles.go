package controller

import "strconv"

// The Raft configuration says which members vote, but some membership changes take several configuration entries. The quorum stores
// the role that such a change is to end with, so that any later leader can finish it (quorum/roles.go).

// PendingRolesConfig is the resource kind of the records, which every release replays. The resource has no name, and its keys are node ids.
const PendingRolesConfig ConfigKind = 113

// QuorumRole is the role of a member of the metadata quorum.
type QuorumRole string

// Quorum roles. They are stored as text.
const (
	NoRole       QuorumRole = ""
	VoterRole    QuorumRole = "voter"
	ObserverRole QuorumRole = "observer"
)

// SetPendingRole stores the role that a node has once its membership change is complete. NoRole deletes the record. Only the quorum of the
// active controller submits it. Answered with nil.
type SetPendingRole struct {
	ID   int32
	Role QuorumRole
}

func (SetPendingRole) command() {}

func (c SetPendingRole) event() Event {
	e := &ConfigChanged{Resource: ConfigResource{Kind: PendingRolesConfig}, Key: strconv.Itoa(int(c.ID))}
	if c.Role != NoRole {
		e.Value = (*string)(&c.Role)
	}
	return e
}

// ParsePendingRoles returns the intended role of each node with an unfinished membership change, from the records of PendingRolesConfig.
func ParsePendingRoles(records map[string]string) map[int32]QuorumRole {
	roles := map[int32]QuorumRole{}
	for key, role := range records {
		if id, err := strconv.ParseInt(key, 10, 32); err == nil {
			roles[int32(id)] = QuorumRole(role)
		}
	}
	return roles
}
