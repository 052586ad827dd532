package resources

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// granted models Kafka's authorizer. It returns a bit for each allowed combination of topic, host and operation.
func granted(acls []acl) (rights uint64) {
	bit := uint64(1)
	for _, topic := range []string{"a", "ab", "abc", "b", "c"} {
		for _, host := range []string{"192.0.2.1", "192.0.2.2"} {
			for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe} {
				matches := func(permission kmsg.ACLPermissionType) bool {
					return slices.ContainsFunc(acls, func(a acl) bool {
						name := a.pattern == literal && (a.name == "*" || a.name == topic) || a.pattern == prefixed && strings.HasPrefix(topic, a.name)
						operation := a.operation == op || a.operation == kmsg.ACLOperationAll || permission == allow && op == kmsg.ACLOperationDescribe
						return a.permission == permission && name && operation && (a.host == "*" || a.host == host)
					})
				}
				if matches(allow) && !matches(deny) {
					rights |= bit
				}
				bit <<= 1
			}
		}
	}
	return rights
}

// replay applies the plan one ACL at a time, and returns the rights after each.
func replay(current, wanted []acl) []uint64 {
	state, history := slices.Clone(current), []uint64{granted(current)}
	for _, step := range planACLs(current, wanted) {
		for _, a := range step.acls {
			if state = slices.DeleteFunc(state, func(b acl) bool { return a == b }); step.create {
				state = append(state, a)
			}
			history = append(history, granted(state))
		}
	}
	return history
}

func TestRightsNeverExceedTheOldOrTheNewSpec(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	generate := func() []acl {
		acls := make([]acl, random.IntN(5))
		for i := range acls {
			acls[i] = acl{
				permission: []kmsg.ACLPermissionType{allow, allow, deny}[random.IntN(3)],
				operation:  aclOperations[[]string{"Read", "Write", "Describe", "All"}[random.IntN(4)]],
				resource:   kmsg.ACLResourceTypeTopic,
				pattern:    []kmsg.ACLResourcePatternType{literal, prefixed}[random.IntN(2)],
				name:       []string{"*", "a", "ab", "b"}[random.IntN(4)],
				host:       []string{"*", "*", "192.0.2.1"}[random.IntN(3)],
			}
		}
		return acls
	}
	for range 10000 {
		current, wanted := generate(), generate()
		history := replay(current, wanted)
		for i, rights := range history {
			if rights&^granted(current) != 0 && rights&^granted(wanted) != 0 {
				t.Fatalf("change %d from %v to %v exceeds both", i, current, wanted)
			}
		}
		if history[len(history)-1] != granted(wanted) {
			t.Fatalf("the changes from %v do not lead to %v", current, wanted)
		}
	}
}

func TestNarrowedOrWidenedRuleHasNoGap(t *testing.T) {
	narrow := acl{allow, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, literal, "ab", "192.0.2.1"}
	for _, wide := range []acl{
		{allow, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, prefixed, "a", "192.0.2.1"},
		{allow, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, literal, "*", "192.0.2.1"},
		{allow, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, literal, "ab", "*"},
		{allow, kmsg.ACLOperationAll, kmsg.ACLResourceTypeTopic, literal, "ab", "192.0.2.1"},
	} {
		for _, rights := range append(replay([]acl{narrow}, []acl{wide}), replay([]acl{wide}, []acl{narrow})...) {
			if granted([]acl{narrow})&^rights != 0 {
				t.Errorf("the change between %v and %v interrupts access", narrow, wide)
			}
		}
	}
}
