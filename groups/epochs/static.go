package epochs

import "github.com/streambus/streambus/kafkaproto"

// Member epochs with which a heartbeat leaves the group.
const (
	Left int32 = -1 // permanently
	Away int32 = -2 // temporarily, for a static member
)

// Static describes a request with an instance ID, and the member that currently has that instance ID.
type Static struct {
	Instance    string
	MemberID    string // from the request
	Epoch       int32
	Owner       string // member ID of the current holder; empty if none
	Replaceable bool   // a joining member may replace the owner
}

// Check rejects the request unless it comes from the owner of the instance ID, or from a joining member that may become
// the owner.
func (x *Static) Check() error {
	switch {
	case x.Epoch != 0 && x.Owner == "":
		return kafkaproto.ErrUnknownMemberID.With("Instance id %s is unknown.", x.Instance)
	case x.Owner == "" || x.Owner == x.MemberID:
		return nil
	case x.Epoch != 0:
		return kafkaproto.ErrFencedInstanceID.With("Static member %s with instance id %s was fenced by member %s.", x.MemberID, x.Instance, x.Owner)
	case !x.Replaceable:
		return kafkaproto.ErrUnreleasedInstanceID.With("Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
			x.MemberID, x.Instance, x.Owner)
	}
	return nil
}

// UnknownMember returns the UNKNOWN_MEMBER_ID error for a member.
func UnknownMember(group, memberID string) error {
	return kafkaproto.ErrUnknownMemberID.With("Member %s is not a member of group %s.", memberID, group)
}
