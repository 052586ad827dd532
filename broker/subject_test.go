package broker

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

// Cached decisions must always match the ACLs.
func TestCachedDecisionsMatchACLs(t *testing.T) {
	rules := &security.Rules{}
	for i := range 200 {
		permission := []kmsg.ACLPermissionType{kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny}[i%2]
		rules = rules.With(&security.ACL{
			Resource: kmsg.ACLResourceTypeTopic, Name: fmt.Sprintf("t%d", i), Pattern: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:alice", Host: "*",
			Operation: []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationAll}[i%3], Permission: permission,
		})
	}
	who := security.User("alice")
	s := &subject{Subject: new(security.Authorizer).Subject(rules, who), of: &who, address: netip.MustParseAddr("10.0.0.1")}
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for round := range 3 {
				for i := range 250 {
					for _, need := range []permission{{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, {kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}, {kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}} {
						name := fmt.Sprintf("t%d", i)
						if got, want := s.allows(need, name), s.Allows(s.address, need.operation, need.resource, name); got != want {
							t.Errorf("round %d, %v on %s: %v instead of %v", round, need, name, got, want)
						}
					}
				}
			}
		})
	}
	all.Wait()
	name := "t7"
	if n := testing.AllocsPerRun(100, func() { s.allows(permission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, name) }); n > 0 {
		t.Errorf("a decision allocates %v times", n)
	}
}
