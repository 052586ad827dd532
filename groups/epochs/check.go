package epochs

import "github.com/streambus/streambus/kafkaproto"

// Check refuses a member that is not where the group thinks it is. The previous epoch is accepted if the member has no more than it was given: then the
// answer with the new epoch was lost. kind is that of the group.
func Check(kind string, said, current, previous int32, hasNoMore func() bool) error {
	what := ""
	switch {
	case said > current:
		what = "greater"
	case said < current && (said != previous || !hasNoMore()):
		what = "smaller"
	default:
		return nil
	}
	return kafkaproto.ErrFencedMemberEpoch.With("The %s group member has a %s member epoch (%d) than the one known by the group coordinator (%d). "+
		"The member must abandon all its partitions and rejoin.", kind, what, said, current)
}
