package link

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// aclQuorum stores the ACLs that a level of streambus.version accepts.
type aclQuorum struct {
	Quorum
	level int16
	image *controller.Image
	ids   map[string][16]byte // by principal
}

func (q *aclQuorum) Image() *controller.Image { return q.image }

func (q *aclQuorum) Submit(_ context.Context, c controller.Command) (_ any, err error) {
	events := []controller.Event{&controller.FeatureChanged{Name: controller.StreambusVersion, Level: q.level}}
	var results []controller.CreateACLResult
	switch c := c.(type) {
	case controller.CreateACLs:
		for _, a := range c.ACLs {
			err := controller.CheckGroupACL(&a, q.level)
			results = append(results, controller.CreateACLResult{Err: err})
			if err == nil {
				q.ids[a.Principal] = [16]byte([]byte(rand.Text()))
				events = append(events, &controller.ACLAdded{ID: q.ids[a.Principal], ACL: a})
			}
		}
	case controller.DeleteACLs:
		for _, f := range c.Filters {
			events = append(events, &controller.ACLRemoved{ID: q.ids[*f.Principal]})
		}
	}
	q.image, _, err = q.image.Replay(events)
	return results, err
}

func TestMissingRestrictions(t *testing.T) {
	acl := func(resource kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType, permission kmsg.ACLPermissionType) security.ACL {
		return security.ACL{Resource: resource, Name: name, Pattern: pattern, Principal: "User:a", Host: "*", Operation: kmsg.ACLOperationRead, Permission: permission}
	}
	const onTopic, literal, prefixed = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	for _, c := range []struct {
		acl                   security.ACL
		allowsByDefault, want bool
	}{
		{acl(onTopic, "payroll", literal, deny), false, true},
		{acl(onTopic, "payroll", prefixed, deny), false, true},
		{acl(onTopic, "pay", prefixed, deny), false, true},
		{acl(onTopic, "*", literal, deny), false, true},
		{acl(onTopic, "pay", literal, deny), false, false},
		{acl(kmsg.ACLResourceTypeGroup, "payroll", literal, deny), false, false},
		{acl(onTopic, "payroll", literal, allow), false, false},
		{acl(onTopic, "payroll", literal, allow), true, true},
	} {
		if got := missingRestrictions([]security.ACL{c.acl}, &security.Rules{}, c.allowsByDefault)("payroll"); got != c.want {
			t.Errorf("%s, allowed by default: %t: got %t", c.acl.String(), c.allowsByDefault, got)
		}
	}
}

func TestAccessibleTopics(t *testing.T) {
	acl := security.ACL{
		Resource: kmsg.ACLResourceTypeTopic, Name: "pay", Pattern: kmsg.ACLResourcePatternTypePrefixed,
		Principal: "User:a", Host: "*", Operation: kmsg.ACLOperationRead, Permission: kmsg.ACLPermissionTypeAllow,
	}
	deny := acl
	deny.Name, deny.Permission = "order", kmsg.ACLPermissionTypeDeny
	rules := new(security.Rules).With(&acl).With(&deny)
	if isAccessible := accessibleTopics(rules, false); !isAccessible("payroll") || isAccessible("orders") {
		t.Error("not exactly the topics with an ALLOW are accessible")
	}
	if !accessibleTopics(rules, true)("events") {
		t.Error("a topic without ACLs is not accessible by default")
	}
}

func TestRejectedDenyHoldsBackWiderAccess(t *testing.T) {
	acl := func(principal string, permission kmsg.ACLPermissionType) security.ACL {
		return security.ACL{
			Resource: kmsg.ACLResourceTypeTopic, Name: "payroll", Pattern: kmsg.ACLResourcePatternTypeLiteral,
			Principal: principal, Host: "*", Operation: kmsg.ACLOperationRead, Permission: permission,
		}
	}
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	before := []security.ACL{acl("User:alice", allow), acl("User:bob", deny)}
	after := []security.ACL{acl("Group:staff", allow), acl("Group:interns", deny)}
	q := &aclQuorum{image: controller.NewImage(), ids: map[string][16]byte{}}
	s := &source{Service: &Service{Options: Options{Quorum: q}}}
	for i, step := range []struct {
		level        int16
		source, want []security.ACL
		err          error
	}{
		{4, before, before, nil},
		{4, after, before[1:], kafkaproto.ErrUnsupportedVersion},
		{5, after, after, nil},
	} {
		q.level = step.level
		err := s.applyACLs(t.Context(), step.source, func(hash int64) bool { return hash == hashOfACL(&before[0]) || hash == hashOfACL(&before[1]) })
		if !errors.Is(err, step.err) || q.image.Rules().Len() != len(step.want) {
			t.Fatalf("step %d: %d ACLs, error %v", i, q.image.Rules().Len(), err)
		}
		for _, a := range step.want {
			if !q.image.Rules().Has(&a) {
				t.Errorf("step %d: missing %s", i, a.String())
			}
		}
	}
}
