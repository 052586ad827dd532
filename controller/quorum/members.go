package quorum

import (
	"errors"

	"github.com/hashicorp/raft"
)

// Members maps the node IDs of the quorum's members to whether they are voters, according to this node's log. Unlike
// Describe it needs no leader. A metadata follower reports its last view.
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
func IsRejection(err error) bool { return errors.Is(err, errRejected) }
