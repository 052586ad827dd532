// Package planted injects known bugs into production code, one at a time, to verify that the simulator detects them. Without the build tag
// "plantedbugs", Is is constant false and the compiler removes them. This file lists the bugs; on.go and off.go hold the switch.
package planted

// Bug is a bug that can be planted.
type Bug int

// The bugs.
const (
	None Bug = iota
	// CommitIndexUnlimited: a Raft follower commits entries that the leader's request does not prove to match its log.
	CommitIndexUnlimited
	// RaftHeartbeatFastPath: Raft handles heartbeats beside its main loop.
	RaftHeartbeatFastPath
	// AcksBeforeFlush: under `always`, acks=all is acknowledged at the written position instead of the flushed one.
	AcksBeforeFlush
	// HighFromWritten: under `always`, the high watermark follows the written position instead of the flushed one.
	HighFromWritten
	// NoDivergence: a leader does not report a diverging epoch, so followers do not truncate after an election.
	NoDivergence
	// EpochReused: a broker that registers again keeps leading in the old leader epoch.
	EpochReused
	// JoinsBehind: a follower may join the ISR before it has reached the high watermark.
	JoinsBehind
	// StaleBatch: a batch of a deposed controller is applied, regardless of its term and base.
	StaleBatch
	// FollowerReportsEarly: a follower reports fetched records before its log has written them.
	FollowerReportsEarly
	// ShrinksAlone: a leader removes a slow follower from the ISR without waiting for the controller.
	ShrinksAlone
	// AnswersEarly: a coordinator responds before the records of its response are committed.
	AnswersEarly
	// ProducersForgotten: a follower does not update the producer state, so as a leader it detects no duplicates.
	ProducersForgotten
	// SyncTooFar: records that are written during a sync count as durable when it ends.
	SyncTooFar
	// LatestTooEarly: a new leader returns the latest offset before its high watermark has reached the start of its
	// epoch.
	LatestTooEarly
	// MarkersEarly: markers leave before the decision about their transaction is committed.
	MarkersEarly
	// MarkersForgotten: a coordinator that has loaded does not send the markers of transactions that were ending.
	MarkersForgotten
	// StableTooEarly: the last stable offset passes a transaction whose marker is written and not committed.
	StableTooEarly
	// AbortedForgotten: a new leader does not know the transactions that were aborted before its epoch.
	AbortedForgotten
	// QuestionOutlivesMarker: a batch that waits for the coordinator's word is appended although its transaction has ended meanwhile.
	QuestionOutlivesMarker
	// NoQuestion: the first batch of a transaction is appended without verification by the coordinator.
	NoQuestion
	// NoNewEpoch: a producer that begins under a transactional id gets the epoch of the one before.
	NoNewEpoch
	// OutcomeLost: a coordinator does not hear of a marker that could not be written.
	OutcomeLost
	// DeletedAwaited: markers are awaited of partitions that were deleted.
	DeletedAwaited
	// FreeTooEarly: a partition that a member of a consumer group is to give up is free before it has done so.
	FreeTooEarly
	// OwnerByEpoch: a member of a consumer group has its partitions as long as its epoch is the group's, and not until it gives them up.
	OwnerByEpoch
	// SharesAnsweredEarly: a member of a share group gets its response before its acknowledgements are stored.
	SharesAnsweredEarly
	// ShareEpochsIgnored: a share coordinator stores what a former leader of a partition sends.
	ShareEpochsIgnored
	// NamedTooEarly: a manifest names an object before the store has it.
	NamedTooEarly
	// NoCounter: a manifest has no write counter, so the store cannot distinguish it from an earlier one with the same
	// content.
	NoCounter
	// LeaseForAllWrites: without a controller, leaders reject acks=all writes and coordinators reject requests, although the ISR follows them.
	LeaseForAllWrites
	// UncleanElectionByOrder: an unclean election takes the first running replica of the assignment without comparing logs.
	UncleanElectionByOrder
	// SurvivorsIgnored: after a power failure, a partition waits for a dead ISR member although the running replicas are provably complete.
	SurvivorsIgnored
	// JoinsWithoutFetch: a follower rejoins the ISR on the strength of a fetch from before it was removed.
	JoinsWithoutFetch
	// FollowerReportsQueued: a follower reports records as in the file that are only in the ring.
	FollowerReportsQueued
	// LeaderCountsQueued: a leader counts its own records that are only in the ring, and relies on a change of the flush policy to wait for
	// them.
	LeaderCountsQueued
	// LateMarkerAccepted: under transaction version 1, a marker ends the producer's open transaction whatever its token.
	LateMarkerAccepted
	// LateCommandAccepted: the controller executes a forwarded command whenever it arrives, and however often.
	LateCommandAccepted
	// OfflineLeaderKept: a replica in a failed directory stays the leader if no other is eligible.
	OfflineLeaderKept
	// SuspendedLeaseTrusted: a leader keeps its lease although its connection to the controller has broken.
	SuspendedLeaseTrusted
	// FallbackTooLate: under `adaptive`, unsynced records keep counting when the ISR has shrunk to two racks.
	FallbackTooLate
	// TransactionUnsynced: under `adaptive`, the batches and markers of transactions count before they are synced.
	TransactionUnsynced
	// UnsyncedReplicaTrusted: under `adaptive`, two crashed replicas elect a leader without the third, as under `always`.
	UnsyncedReplicaTrusted
	// ProtectorRemoved: under `adaptive`, a reassignment removes replicas before the others have synced.
	ProtectorRemoved
	// ProtectorsReplacedEarly: under `adaptive`, a leader replaces the protectors before its ISR has synced.
	ProtectorsReplacedEarly
	// HandoverSkipped: the controller replaces a running leader at once, as Kafka does.
	HandoverSkipped
	// SuccessorBehind: a leader hands over to a follower that has reached the high watermark, but not the end of the log.
	SuccessorBehind
	// AcksWithoutClaim: a leader acknowledges uncommitted records with acks=1 without telling the controller.
	AcksWithoutClaim
	// TruncationUnreported: a former leader truncates acknowledged records without telling the controller.
	TruncationUnreported
	// LossNeverWithdrawn: a possible loss stays on record although the last leader has returned with nothing to truncate.
	LossNeverWithdrawn
	// SessionEndsBeforeLease: a new controller shortens its predecessor's session by more than the voters' silence.
	SessionEndsBeforeLease
	bugs
)

// All are all bugs.
func All() (out []Bug) {
	for b := None + 1; b < bugs; b++ {
		out = append(out, b)
	}
	return out
}

var names = [bugs]string{
	"none", "raft commit index unlimited", "raft heartbeat fast path",
	"acks before flush", "high watermark from written ends", "no truncation", "leader epoch reused", "joins the ISR behind",
	"stale batch applied", "follower tells early", "ISR shrinks without the controller", "coordinator answers early",
	"producers forgotten by followers", "sync counts too much", "latest too early", "markers before the decision", "no markers after a load",
	"last stable offset too early", "aborted transactions forgotten", "batch behind its marker", "coordinator not asked", "epoch not raised",
	"outcome of a marker lost", "markers of deleted partitions awaited",
	"partitions free too early", "owner by epoch", "acknowledgements answered early", "former leaders store deliveries", "objects named too early", "manifests without a counter",
	"lease required for all writes", "unclean election by assignment order", "complete survivors ignored", "joins the ISR without a fetch",
	"follower reports its ring", "leader counts its ring", "late marker accepted", "late command accepted",
	"offline leader kept", "suspended lease trusted",
	"adaptive falls back too late", "adaptive transaction unsynced", "adaptive replica trusted after a crash",
	"adaptive protector removed", "adaptive protectors replaced early",
	"handover skipped", "handover to a successor that is behind",
	"acks=1 without a claim", "acks=1 truncation unreported", "acks=1 loss never withdrawn", "session ends before the lease",
}

func (b Bug) String() string { return names[b] }
