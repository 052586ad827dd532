package controller

import "time"

// QuorumState is the current state of the metadata quorum as its leader sees it, for DescribeQuorum.
type QuorumState struct {
	LeaderID      int32
	LeaderEpoch   int32
	HighWatermark int64 // index of the first entry that is not committed
	Voters        []QuorumMember
	Observers     []QuorumMember
}

// QuorumMember is a node of the quorum. Values that the leader does not know are -1, or the zero time.
type QuorumMember struct {
	ID           int32
	DirectoryID  [16]byte
	Address      string // host:port of its cluster listener
	LogEndOffset int64  // index of the next entry
	LastFetch    time.Time
	LastCaughtUp time.Time
}
