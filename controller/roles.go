package controller

import "strconv"

// The Raft configuration specifies which members vote, but some membership changes take several configuration entries.
// The quorum stores the final role of such a change, so that any later leader can complete it (quorum/roles.go).

// QuorumRole is the role of a member of the metadata quorum.
type QuorumRole string

// Quorum roles. They are stored as text.
const (
	NoRole       QuorumRole = ""
	VoterRole    QuorumRole = "voter"
	ObserverRole QuorumRole = "observer"
)

// SetPendingRole stores the role that a node will have once its membership change is complete. NoRole deletes the
// record. Only the quorum on the active controller submits it. The result is nil.
type SetPendingRole struct {
	ID   int32
	Role QuorumRole
}

func (SetPendingRole) command() {}

func (c SetPendingRole) event() Event {
	field := pendingRoleField.withKey(strconv.Itoa(int(c.ID)))
	if c.Role == NoRole {
		return field.remove("")
	}
	return field.set("", c.Role)
}

// ParsePendingRoles returns the intended role of each node with an unfinished membership change, from the records of PendingRolesConfig.
func ParsePendingRoles(records map[string]string) map[int32]QuorumRole {
	roles := map[int32]QuorumRole{}
	for key, role := range records {
		if id, err := strconv.ParseInt(key, 10, 32); err == nil {
			roles[int32(id)] = pendingRoleField.decode(role)
		}
	}
	return roles
}
