package controller

// AlterQuorum changes who is in the metadata quorum. It is not decided by the machine and leaves no event: the members are part of
// raft's log, so the quorum on the active controller carries the command out itself. Answered with nil.
//
// Errors: REQUEST_TIMED_OUT while another change goes on, and for a new voter that has not caught up; DUPLICATE_VOTER, VOTER_NOT_FOUND,
// CONTROLLER_ID_NOT_REGISTERED, UNSUPPORTED_VERSION; INVALID_REQUEST if the cluster would lose its majority, or the node is still needed.
type AlterQuorum struct {
	Change    QuorumChange
	ID        int32
	Directory [16]byte // of the voter; not used by RemoveController
}

// QuorumChange is what AlterQuorum does.
type QuorumChange int8

// Changes of the quorum. Their numbers are sent to other nodes.
const (
	AddVoter         QuorumChange = 1 // a member that follows gets a vote
	RemoveVoter      QuorumChange = 2 // a voter goes on without a vote
	RemoveController QuorumChange = 3 // a member that has no vote and has ended is forgotten
)

func (AlterQuorum) command() {}

func codeAlterQuorum(c *coder, v *AlterQuorum) {
	change := int16(v.Change)
	c.int16(&change)
	v.Change = QuorumChange(change)
	c.int32(&v.ID)
	c.uuid(&v.Directory)
}
