package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// securityDisabled is Kafka's error code 54.
const securityDisabled = 54

func TestWithoutAnAuthorizerACLsAreDisabled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startServer(t, nil).dial()
		for version := range int16(4) {
			described := roundTrip[*kmsg.DescribeACLsResponse](c, at(version, kmsg.NewPtrDescribeACLsRequest()))
			if described.ErrorCode != securityDisabled || textOf(described.ErrorMessage) != "No Authorizer is configured on the broker" || len(described.Resources) != 0 {
				t.Errorf("DescribeAcls v%d: %+v", version, described)
			}
			create, remove := at(version, kmsg.NewPtrCreateACLsRequest()), at(version, kmsg.NewPtrDeleteACLsRequest())
			create.Creations, remove.Filters = make([]kmsg.CreateACLsRequestCreation, 2), make([]kmsg.DeleteACLsRequestFilter, 3)
			created, removed := roundTrip[*kmsg.CreateACLsResponse](c, create).Results, roundTrip[*kmsg.DeleteACLsResponse](c, remove).Results
			if len(created) != 2 || len(removed) != 3 {
				t.Fatalf("v%d: %d results for 2 ACLs, %d for 3 filters", version, len(created), len(removed))
			}
			if r := created[1]; r.ErrorCode != securityDisabled || textOf(r.ErrorMessage) != "No Authorizer is configured." {
				t.Errorf("CreateAcls v%d: %+v", version, r)
			}
			if r := removed[2]; r.ErrorCode != securityDisabled || textOf(r.ErrorMessage) != "No Authorizer is configured." {
				t.Errorf("DeleteAcls v%d: %+v", version, r)
			}
		}
	})
}

// clientIDAuthorizer treats each client as authenticated, with its client id as the user name.
type clientIDAuthorizer struct{ *aclAuthorizer }

func (l clientIDAuthorizer) subject(p *peer) *subject {
	if name := textOf(p.clientID); p.principal.Name != name {
		who := security.User(name)
		p.principal = &who
	}
	return l.aclAuthorizer.subject(p)
}

// withACLs starts a broker with a clientIDAuthorizer.
func withACLs(t *testing.T, options ...brokerOption) *testBroker {
	t.Helper()
	b := startGroups(t, append(options, withConfig("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:root;User:other;User:ANONYMOUS"))...)
	b.server.authorizer = clientIDAuthorizer{b.server.authorizer.(*aclAuthorizer)}
	return b
}

func newACL(resource kmsg.ACLResourceType, name, principal string, operation kmsg.ACLOperation) kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{ResourceType: resource, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: principal, Host: "*", Operation: operation, PermissionType: kmsg.ACLPermissionTypeAllow}
}

// anyACL is a filter that selects all.
func anyACL(version int16) *kmsg.DescribeACLsRequest {
	req := at(version, kmsg.NewPtrDescribeACLsRequest())
	req.ResourceType, req.Operation, req.PermissionType = kmsg.ACLResourceTypeAny, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	if version > 0 {
		req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	}
	return req
}

func TestACLsAreEnforced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := withACLs(t)
		root, alice := b.dialAs("root"), b.dialAs("alice")
		mayRead := func() int16 {
			return roundTrip[*kmsg.FetchResponse](alice, fetchRequest("t", 0, 0)).Topics[0].Partitions[0].ErrorCode
		}
		if code := mayRead(); code != kafkaproto.ErrTopicAuthorizationFailed.Num {
			t.Errorf("without an ACL: %d", code)
		}
		create := at(3, kmsg.NewPtrCreateACLsRequest())
		prefixed := newACL(kmsg.ACLResourceTypeTopic, "te", "User:*", kmsg.ACLOperationWrite)
		prefixed.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
		create.Creations = []kmsg.CreateACLsRequestCreation{newACL(kmsg.ACLResourceTypeTopic, "t", "User:alice", kmsg.ACLOperationRead), newACL(kmsg.ACLResourceTypeTopic, "", "User:a", kmsg.ACLOperationRead), prefixed}
		results := roundTrip[*kmsg.CreateACLsResponse](root, create).Results
		if len(results) != 3 || results[0].ErrorCode != 0 || results[1].ErrorCode != kafkaproto.ErrInvalidRequest.Num || textOf(results[1].ErrorMessage) != "Invalid empty resource name" || results[2].ErrorCode != 0 {
			t.Fatalf("%+v", results)
		}
		if code := mayRead(); code != 0 {
			t.Errorf("the answer came before the ACL: %d", code)
		}
		if results := roundTrip[*kmsg.CreateACLsResponse](alice, create).Results; len(results) != 3 || results[0].ErrorCode != kafkaproto.ErrClusterAuthorizationFailed.Num {
			t.Errorf("alice creates ACLs: %+v", results)
		}
		for version := range int16(4) {
			got := []string{}
			for _, r := range roundTrip[*kmsg.DescribeACLsResponse](root, anyACL(version)).Resources {
				for _, a := range r.ACLs {
					got = append(got, fmt.Sprintf("%s %v %s %v", r.ResourceName, r.ResourcePatternType, a.Principal, a.Operation))
				}
			}
			want := []string{"t LITERAL User:alice READ", "te PREFIXED User:* WRITE"}
			if version == 0 {
				want = want[:1] // it knows no other patterns
			}
			if !slices.Equal(got, want) {
				t.Errorf("v%d: %s", version, strings.Join(got, "; "))
			}
		}
		remove := at(3, kmsg.NewPtrDeleteACLsRequest())
		remove.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: 2, ResourceName: ptr("t"), ResourcePatternType: kmsg.ACLResourcePatternTypeMatch, Operation: 1, PermissionType: 1}, {}}
		removed := roundTrip[*kmsg.DeleteACLsResponse](root, remove).Results
		if len(removed) != 2 || len(removed[0].MatchingACLs) != 1 || removed[0].MatchingACLs[0].Principal != "User:alice" || removed[1].ErrorCode != kafkaproto.ErrInvalidRequest.Num {
			t.Errorf("%+v", removed)
		}
		if code := mayRead(); code != kafkaproto.ErrTopicAuthorizationFailed.Num {
			t.Errorf("after its deletion: %d", code)
		}
	})
}

// InitProducerId without a transactional id needs IDEMPOTENT_WRITE, or WRITE on any topic (KIP-679).
func TestWriteOnAnyTopicAllowsInitProducerID(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := withACLs(t)
		alice := b.dialAs("alice")
		if resp := roundTrip[*kmsg.InitProducerIDResponse](alice, initProducer(4)); resp.ErrorCode != kafkaproto.ErrClusterAuthorizationFailed.Num {
			t.Errorf("without an ACL: %d", resp.ErrorCode)
		}
		create := at(3, kmsg.NewPtrCreateACLsRequest())
		create.Creations = []kmsg.CreateACLsRequestCreation{newACL(kmsg.ACLResourceTypeTopic, "none-yet", "User:alice", kmsg.ACLOperationWrite)}
		roundTrip[*kmsg.CreateACLsResponse](b.dialAs("root"), create)
		if resp := roundTrip[*kmsg.InitProducerIDResponse](alice, initProducer(4)); resp.ErrorCode != 0 {
			t.Errorf("with one: %d", resp.ErrorCode)
		}
	})
}
