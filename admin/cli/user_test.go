package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/admin/operations"
)

func password(p string) func() (string, error) { return func() (string, error) { return p, nil } }

func TestUsersAreAddedAndLogInUntilTheyAreRemoved(t *testing.T) {
	target := fake(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "root", "x"))
	target.SASL = operations.SASL{User: "root", Password: "x"}
	as := func(mechanism, password string) error {
		alice := target
		alice.SASL = operations.SASL{Mechanism: mechanism, User: "alice", Password: password}
		client, err := alice.Connect(t.Context())
		if err == nil {
			client.Close()
		}
		return err
	}
	added, err := operations.AddUser(t.Context(), target, operations.PasswordOptions{User: "alice", Password: password("one")})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(added, WriteCredentialList)), `
	USER   MECHANISM      ITERATIONS  CHANGE
	alice  SCRAM-SHA-256  4096        added
	alice  SCRAM-SHA-512  4096        added
	`)
	for _, m := range operations.SCRAMMechanisms {
		if err := as(m, "one"); err != nil {
			t.Errorf("%s: %v", m, err)
		}
	}
	unexpectedPrompt := func() (string, error) { t.Error("asked for a password"); return "", nil }
	if _, err := operations.AddUser(t.Context(), target, operations.PasswordOptions{User: "alice", Password: unexpectedPrompt}); err == nil || !strings.Contains(err.Error(), "a credential for SCRAM-SHA-256 already exists") {
		t.Errorf("added again: %v", err)
	}
	if _, err := operations.ChangePassword(t.Context(), target, operations.PasswordOptions{User: "bob", Password: unexpectedPrompt}); err == nil || !strings.HasSuffix(err.Error(), "no such user") {
		t.Errorf("password of nobody: %v", err)
	}

	changed, err := operations.ChangePassword(t.Context(), target, operations.PasswordOptions{User: "alice", Mechanisms: []string{"scram-sha-512"}, Password: password("two")})
	if err != nil || len(changed) != 1 {
		t.Errorf("changed: %+v, %v", changed, err)
	}
	if old, changed, other := as("SCRAM-SHA-512", "one"), as("SCRAM-SHA-512", "two"), as("SCRAM-SHA-256", "one"); old == nil || changed != nil || other != nil {
		t.Errorf("log in with the old password: %v, the new one: %v, the other mechanism's: %v", old, changed, other)
	}
	// kfake always sends clients 4096 iterations, so this credential cannot be used to authenticate.
	o := operations.PasswordOptions{User: "alice", Mechanisms: []string{"SCRAM-SHA-512"}, Iterations: 8192, Password: password("two")}
	if _, err := operations.ChangePassword(t.Context(), target, o); err != nil {
		t.Error(err)
	}
	list, err := operations.ListUsers(t.Context(), target, []string{"alice", "bob"})
	if !errors.Is(err, kerr.ResourceNotFound) || !strings.HasPrefix(err.Error(), "user bob: ") {
		t.Errorf("a user who isn't there: %v", err)
	}
	golden(t, table(t, WithTable(list, WriteCredentialList)), `
	USER   MECHANISM      ITERATIONS
	alice  SCRAM-SHA-256  4096
	alice  SCRAM-SHA-512  8192
	`)

	if removed, err := operations.RemoveUsers(t.Context(), target, []string{"alice"}, []string{"SCRAM-SHA-256"}); err != nil || len(removed) != 1 {
		t.Errorf("removed one mechanism: %+v, %v", removed, err)
	}
	if removed, err := operations.RemoveUsers(t.Context(), target, []string{"alice"}, []string{"SCRAM-SHA-256"}); err == nil || len(removed) != 0 {
		t.Errorf("removed it again: %+v, %v", removed, err)
	}
	if removed, err := operations.RemoveUsers(t.Context(), target, []string{"alice", "bob"}, nil); !errors.Is(err, kerr.ResourceNotFound) || len(removed) != 1 {
		t.Errorf("removed all: %+v, %v", removed, err)
	}
	if err := as("SCRAM-SHA-512", "two"); err == nil {
		t.Error("a removed user logs in")
	}
	o = operations.PasswordOptions{User: "alice", Mechanisms: []string{"scram-sha-512"}, Password: password("three")}
	if added, err := operations.AddUser(t.Context(), target, o); err != nil || len(added) != 1 || as("SCRAM-SHA-512", "three") != nil {
		t.Errorf("added for one mechanism: %+v, %v", added, err)
	}
}
