package epochs

import "github.com/streambus/streambus/kafkaproto"

// Check returns FENCED_MEMBER_EPOCH unless the epoch that a member reported is its current one. kind is the group type,
// for the error message. Kafka: GroupMetadataManager.throwIfConsumerGroupMemberEpochIsInvalid.
//
// The exception is a lost response. If the coordinator advanced a member from epoch 5 to 6 and the response was lost,
// the member retries with 5. The previous epoch is therefore accepted if ownsSubset reports that the member owns
// nothing beyond its current assignment. A member that claims more may be consuming partitions of other members, and is
// fenced.
func Check(kind string, reported, current, previous int32, ownsSubset func() bool) error {
	comparison := ""
	switch {
	case reported > current:
		comparison = "greater"
	case reported < current && (reported != previous || !ownsSubset()):
		comparison = "smaller"
	default:
		return nil
	}
	return kafkaproto.ErrFencedMemberEpoch.With("The %s group member has a %s member epoch (%d) than the one known by the group coordinator (%d). "+
		"The member must abandon all its partitions and rejoin.", kind, comparison, reported, current)
}
