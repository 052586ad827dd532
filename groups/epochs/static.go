package epochs

import "github.com/streambus/streambus/kafkaproto"

// Epochs that a member says when it goes.
const (
	Left int32 = -1 // for good
	Away int32 = -2 // a static member that will be back
)

// Static is a request that names an instance id, and the member that has it.
type Static struct {
	Instance    string
	MemberID    string // who asks
	Epoch       int32
	Owner       string // empty: no member has the instance id
	Replaceable bool   // another member may take the owner's place
}

// Check refuses a request of a member that is not the one with the instance id, unless it may become that one.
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

// UnknownMember is the error for a member that the group doesn't have.
func UnknownMember(group, memberID string) error {
	return kafkaproto.ErrUnknownMemberID.With("Member %s is not a member of group %s.", memberID, group)
}
