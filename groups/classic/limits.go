package classic

import "time"

// Fixed limits of a group, in addition to Options. Only newMemberJoinTimeout is taken from Kafka.
const (
	// newMemberJoinTimeout limits how long a new member waits for its first generation. It cannot send heartbeats in
	// the meantime, so without this limit a client that has given up would remain a member forever.
	newMemberJoinTimeout = 5 * time.Minute
	// minJoinWait is the minimum interval between attempts to complete a join phase in which no member has joined.
	minJoinWait = time.Second
	// maxPendingMembers limits the member IDs that a group has issued but that have not been used to join.
	maxPendingMembers = 10_000
	// maxProtocols limits the protocols in a JoinGroup.
	maxProtocols = 256
	// maxStringBytes is the maximum length of a string in a record.
	maxStringBytes = 1<<15 - 1
)
