package classic

import "time"

// What bounds a group beside Options. Only the first is Kafka's.
const (
	// newMemberJoinTimeout is how long a new member may wait for its first generation. It can't send heartbeats meanwhile; without a limit
	// a client that has given up would stay a member for ever.
	newMemberJoinTimeout = 5 * time.Minute
	// leastJoinWait is the pause between two looks at a group whose members are all away, if their rebalance timeout is shorter.
	leastJoinWait = time.Second
	// maxPendingMembers is how many ids a group gives out that have not come back.
	maxPendingMembers = 10_000
	// maxProtocols a member may name.
	maxProtocols = 256
	// longestString is what fits into a string of a record.
	longestString = 1<<15 - 1
)
