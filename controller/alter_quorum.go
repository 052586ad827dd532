package controller

// AlterQuorum changes the membership of the metadata quorum. The membership is part of the Raft log, so the quorum on
// the active controller executes the command itself: it does not reach the Machine and produces no event. The result is
// nil.
//
// Errors: REQUEST_TIMED_OUT while another change is in progress, or if a new voter has not caught up; DUPLICATE_VOTER,
// VOTER_NOT_FOUND, CONTROLLER_ID_NOT_REGISTERED, UNSUPPORTED_VERSION; INVALID_REQUEST if the cluster would lose its
// majority, or still needs the node.
type AlterQuorum struct {
	Change    QuorumChange
	ID        int32
	Directory [16]byte // the voter's directory ID; not used by RemoveController
}

// QuorumChange is the operation of an AlterQuorum command.
type QuorumChange int8

// The quorum changes. Their numbers are part of the wire format.
const (
	AddVoter         QuorumChange = 1 // promotes an observer to a voter
	RemoveVoter      QuorumChange = 2 // demotes a voter to an observer
	RemoveController QuorumChange = 3 // removes an observer that has stopped
)

func (AlterQuorum) command() {}

func codeAlterQuorum(c *coder, v *AlterQuorum) {
	change := int16(v.Change)
	c.int16(&change)
	v.Change = QuorumChange(change)
	c.int32(&v.ID)
	c.uuid(&v.Directory)
}
