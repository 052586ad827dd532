package quorum

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Members maps the ids of the quorum's members to whether they vote, according to this node's log. Unlike Describe it needs no leader. It is
// empty on a broker that follows the metadata without being a member.
func (q *Quorum) Members() map[int32]bool {
	members := map[int32]bool{}
	for _, s := range q.servers() {
		if id, ok := nodeOf(s.ID); ok {
			members[id] = members[id] || s.Suffrage == raft.Voter
		}
	}
	return members
}

// IsRejection reports whether an error of CallBroker means that a node responded but did not accept the connection.
func IsRejection(err error) bool { return errors.Is(err, errRefused) }
