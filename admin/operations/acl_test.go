package operations

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func mustAddACLs(t *testing.T, target Target, s ACLSelection) ACLChanges {
	t.Helper()
	added, err := AddACLs(t.Context(), target, s)
	if err != nil {
		t.Fatal(err)
	}
	return added
}

func TestTheBrokerDecidesWhichPatternsMatchAName(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.DescribeACLs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		request, resp := req.(*kmsg.DescribeACLsRequest), req.ResponseKind().(*kmsg.DescribeACLsResponse)
		r, a := kmsg.NewDescribeACLsResponseResource(), kmsg.NewDescribeACLsResponseResourceACL()
		r.ResourceType, r.ResourceName, r.ResourcePatternType = request.ResourceType, *request.ResourceName+" by "+request.ResourcePatternType.String(), 4
		a.Principal, a.Operation, a.PermissionType = "User:a", twoPhaseCommit, kmsg.ACLPermissionTypeDeny
		r.ACLs = append(r.ACLs, a)
		resp.Resources = append(resp.Resources, r)
		return resp, nil, true
	})
	list, err := ListACLs(t.Context(), Target{Bootstrap: c.ListenAddrs()}, ACLSelection{TransactionalIDs: []string{"x"}, Pattern: "match", DenyPrincipals: []string{"a"}})
	if err != nil || len(list) != 1 || list[0] != (ACL{"TRANSACTIONAL_ID", "x by MATCH", "PREFIXED", "User:a", "", "TWO_PHASE_COMMIT", "DENY"}) {
		t.Errorf("got %+v, %v", list, err)
	}
}

func TestProducerAndConsumerShortcutsExpandToACLs(t *testing.T) {
	for want, s := range map[string]ACLSelection{
		"TOPIC CREATE, TOPIC DESCRIBE, TOPIC WRITE, TRANSACTIONAL_ID DESCRIBE, TRANSACTIONAL_ID WRITE": {Producer: true, TransactionalIDs: []string{"x"}},
		"CLUSTER IDEMPOTENT_WRITE, TOPIC CREATE, TOPIC DESCRIBE, TOPIC WRITE":                          {Producer: true, Idempotent: true},
		"GROUP READ, TOPIC DESCRIBE, TOPIC READ":                                                       {Consumer: true, Groups: []string{"g"}},
		"GROUP READ, TOPIC CREATE, TOPIC DESCRIBE, TOPIC READ, TOPIC WRITE":                            {Consumer: true, Producer: true, Groups: []string{"g"}},
	} {
		s.Topics, s.AllowPrincipals = []string{"t"}, []string{"a"}
		list, err := s.Complete()
		var got []string
		for _, a := range list {
			got = append(got, a.ResourceType+" "+a.Operation)
		}
		if err != nil || strings.Join(got, ", ") != want {
			t.Errorf("got %v, %v, want %s", got, err, want)
		}
	}
}

func TestInvalidACLsAreRejected(t *testing.T) {
	a, topic := []string{"a"}, []string{"t"}
	for want, s := range map[string]ACLSelection{
		"specify a principal":                        {Topics: topic},
		"specify a resource":                         {AllowPrincipals: a},
		"a host needs a principal":                   {Topics: topic, AllowPrincipals: a, DenyHosts: a},
		"only for listing and removing":              {Topics: topic, AllowPrincipals: a, Pattern: "match"},
		"unknown pattern":                            {Topics: topic, AllowPrincipals: a, Pattern: "x"},
		"unknown operation":                          {Topics: topic, AllowPrincipals: a, Operations: a},
		"CLUSTER_ACTION is not a valid operation on": {Topics: topic, AllowPrincipals: a, Operations: []string{"ClusterAction"}},
		"needs a topic":                              {AllowPrincipals: a, Producer: true},
		"needs a group":                              {Topics: topic, AllowPrincipals: a, Consumer: true},
		"requires the producer option":               {Topics: topic, AllowPrincipals: a, Idempotent: true},
		"cannot be combined":                         {Topics: topic, AllowPrincipals: a, Producer: true, Operations: []string{"read"}},
		"producer ACLs do not apply to a resource":   {Topics: topic, Groups: a, AllowPrincipals: a, Producer: true},
		"invalid principal":                          {Topics: topic, AllowPrincipals: []string{" "}},
		"resource name is empty":                     {Topics: []string{""}, AllowPrincipals: a},
	} {
		if _, err := AddACLs(t.Context(), Target{}, s); !isUsage(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
	if _, err := RemoveACLs(t.Context(), Target{}, RemoveACLsOptions{}); !isUsage(err) {
		t.Errorf("remove everything: %v", err)
	}
	if _, err := ListACLs(t.Context(), Target{}, ACLSelection{Pattern: "any"}); !isUsage(err) {
		t.Errorf("a pattern of nothing: %v", err)
	}
	if !slices.Contains(ACLOperations, "TWO_PHASE_COMMIT") || operationName(operationCode("TWO_PHASE_COMMIT")) != "TWO_PHASE_COMMIT" {
		t.Error("two-phase commit is not known")
	}
}

func TestUnauthorizedACLChangeIsReported(t *testing.T) {
	target := fake(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "root", "x"), kfake.User("PLAIN", "alice", "x"))
	target.SASL = SASL{User: "alice", Password: "x"}
	if _, err := ListACLs(t.Context(), target, ACLSelection{}); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		t.Errorf("list: %v", err)
	}
	target.SASL.User = "root"
	mustAddACLs(t, target, ACLSelection{Cluster: true, AllowPrincipals: []string{"alice"}, Operations: []string{"describe"}})
	target.SASL.User = "alice"
	changes, err := AddACLs(t.Context(), target, ACLSelection{Topics: []string{"t"}, AllowPrincipals: []string{"alice"}})
	if !errors.Is(err, kerr.ClusterAuthorizationFailed) || len(changes) != 0 {
		t.Errorf("add: %+v, %v", changes, err)
	}
	changes, err = RemoveACLs(t.Context(), target, RemoveACLsOptions{Selection: ACLSelection{Principals: []string{"alice"}}})
	if !errors.Is(err, kerr.ClusterAuthorizationFailed) || len(changes) != 0 {
		t.Errorf("remove: %+v, %v", changes, err)
	}
}
