package cli

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/admin/operations"
)

func mustAddACLs(t *testing.T, target operations.Target, s operations.ACLSelection) operations.ACLChanges {
	t.Helper()
	added, err := operations.AddACLs(t.Context(), target, s)
	if err != nil {
		t.Fatal(err)
	}
	return added
}

func TestACLsAreAddedListedAndRemoved(t *testing.T) {
	target := fake(t)
	read := operations.ACLSelection{Topics: []string{"orders"}, AllowPrincipals: []string{"alice", "User:bob"}, Operations: []string{"read", "DescribeConfigs"}}
	added := mustAddACLs(t, target, read)
	golden(t, table(t, WithTable(added, WriteACLChanges)), `
	CHANGE  RESOURCE  NAME    PATTERN  PRINCIPAL   PERMISSION  OPERATION         HOST
	added   TOPIC     orders  LITERAL  User:alice  ALLOW       DESCRIBE_CONFIGS  *
	added   TOPIC     orders  LITERAL  User:alice  ALLOW       READ              *
	added   TOPIC     orders  LITERAL  User:bob    ALLOW       DESCRIBE_CONFIGS  *
	added   TOPIC     orders  LITERAL  User:bob    ALLOW       READ              *
	`)
	mustAddACLs(t, target, operations.ACLSelection{Topics: []string{"ord"}, Pattern: "Prefixed", DenyPrincipals: []string{"User:*"}, DenyHosts: []string{"10.0.0.1"}})
	read.AllowPrincipals, read.Operations = []string{"alice"}, []string{"read", "write"}
	if again := mustAddACLs(t, target, read); len(again) != 2 || again[0].Change != "existed" || again[1].Change != "added" {
		t.Errorf("added again: %+v", again)
	}
	for want, s := range map[int]operations.ACLSelection{
		6: {}, 5: {Topics: []string{"orders"}}, 3: {Principals: []string{"alice"}}, 2: {Operations: []string{"describe-configs"}}, 1: {DenyHosts: []string{"10.0.0.1"}},
		0: {DenyPrincipals: []string{"alice"}},
	} {
		if list, err := operations.ListACLs(t.Context(), target, s); err != nil || len(list) != want {
			t.Errorf("%+v: %d, %v\n%s", s, len(list), err, table(t, WithTable(list, WriteACLList)))
		}
	}

	o := operations.RemoveACLsOptions{Selection: operations.ACLSelection{Principals: []string{"alice"}}, DryRun: true}
	if some, err := operations.RemoveACLs(t.Context(), target, o); err != nil || len(some) != 3 || some[0].Change != "selected" {
		t.Errorf("dry run: %+v, %v", some, err)
	}
	o.DryRun = false
	declined := errors.New("no")
	o.Confirm = func(l operations.ACLList) error {
		if len(l) != 3 {
			t.Errorf("asked for %+v", l)
		}
		return declined
	}
	if _, err := operations.RemoveACLs(t.Context(), target, o); !errors.Is(err, declined) {
		t.Errorf("not confirmed: %v", err)
	}
	o.Confirm = func(operations.ACLList) error { // an ACL added now was not confirmed, so it must remain
		mustAddACLs(t, target, operations.ACLSelection{Cluster: true, AllowPrincipals: []string{"alice"}})
		return nil
	}
	if removed, err := operations.RemoveACLs(t.Context(), target, o); err != nil || len(removed) != 3 || removed[0].Change != "removed" {
		t.Errorf("removed: %+v, %v", removed, err)
	}
	if list, err := operations.ListACLs(t.Context(), target, operations.ACLSelection{Principals: []string{"alice"}}); err != nil || len(list) != 1 || list[0].ResourceType != "CLUSTER" {
		t.Errorf("left: %+v, %v", list, err)
	}
}
