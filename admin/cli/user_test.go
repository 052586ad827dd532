package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
)

func password(p string) func() (string, error) { return func() (string, error) { return p, nil } }

func TestUsersAreAddedAndLogInUntilTheyAreRemoved(t *testing.T) {
	target := fake(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "root", "x"))
	target.SASL = SASL{User: "root", Password: "x"}
	as := func(mechanism, password string) error {
		alice := target
		alice.SASL = SASL{Mechanism: mechanism, User: "alice", Password: password}
		client, err := alice.Connect(t.Context())
		if err == nil {
			client.Close()
		}
		return err
	}
	added, err := AddUser(t.Context(), target, PasswordOptions{User: "alice", Password: password("one")})
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(added, WriteCredentialList)), `
	USER   MECHANISM      ITERATIONS  CHANGE
	alice  SCRAM-SHA-256  4096        added
	alice  SCRAM-SHA-512  4096        added
	`)
	for _, m := range SCRAMMechanisms {
		if err := as(m, "one"); err != nil {
			t.Errorf("%s: %v", m, err)
		}
	}
	unexpectedPrompt := func() (string, error) { t.Error("asked for a password"); return "", nil }
	if _, err := AddUser(t.Context(), target, PasswordOptions{User: "alice", Password: unexpectedPrompt}); err == nil || !strings.Contains(err.Error(), "a credential for SCRAM-SHA-256 already exists") {
		t.Errorf("added again: %v", err)
	}
	if _, err := ChangePassword(t.Context(), target, PasswordOptions{User: "bob", Password: unexpectedPrompt}); err == nil || !strings.HasSuffix(err.Error(), "no such user") {
		t.Errorf("password of nobody: %v", err)
	}

	changed, err := ChangePassword(t.Context(), target, PasswordOptions{User: "alice", Mechanisms: []string{"scram-sha-512"}, Password: password("two")})
	if err != nil || len(changed) != 1 {
		t.Errorf("changed: %+v, %v", changed, err)
	}
	if old, changed, other := as("SCRAM-SHA-512", "one"), as("SCRAM-SHA-512", "two"), as("SCRAM-SHA-256", "one"); old == nil || changed != nil || other != nil {
		t.Errorf("log in with the old password: %v, the new one: %v, the other mechanism's: %v", old, changed, other)
	}
	// kfake always sends clients 4096 iterations, so this credential cannot be used to authenticate.
	o := PasswordOptions{User: "alice", Mechanisms: []string{"SCRAM-SHA-512"}, Iterations: 8192, Password: password("two")}
	if _, err := ChangePassword(t.Context(), target, o); err != nil {
		t.Error(err)
	}
	list, err := ListUsers(t.Context(), target, []string{"alice", "bob"})
	if !errors.Is(err, kerr.ResourceNotFound) || !strings.HasPrefix(err.Error(), "user bob: ") {
		t.Errorf("a user who isn't there: %v", err)
	}
	golden(t, table(t, WithTable(list, WriteCredentialList)), `
	USER   MECHANISM      ITERATIONS
	alice  SCRAM-SHA-256  4096
	alice  SCRAM-SHA-512  8192
	`)

	if removed, err := RemoveUsers(t.Context(), target, []string{"alice"}, []string{"SCRAM-SHA-256"}); err != nil || len(removed) != 1 {
		t.Errorf("removed one mechanism: %+v, %v", removed, err)
	}
	if removed, err := RemoveUsers(t.Context(), target, []string{"alice"}, []string{"SCRAM-SHA-256"}); err == nil || len(removed) != 0 {
		t.Errorf("removed it again: %+v, %v", removed, err)
	}
	if removed, err := RemoveUsers(t.Context(), target, []string{"alice", "bob"}, nil); !errors.Is(err, kerr.ResourceNotFound) || len(removed) != 1 {
		t.Errorf("removed all: %+v, %v", removed, err)
	}
	if err := as("SCRAM-SHA-512", "two"); err == nil {
		t.Error("a removed user logs in")
	}
	o = PasswordOptions{User: "alice", Mechanisms: []string{"scram-sha-512"}, Password: password("three")}
	if added, err := AddUser(t.Context(), target, o); err != nil || len(added) != 1 || as("SCRAM-SHA-512", "three") != nil {
		t.Errorf("added for one mechanism: %+v, %v", added, err)
	}
}

func TestInvalidPasswordOptionsAreRejected(t *testing.T) {
	for _, o := range []PasswordOptions{{}, {User: "a", Iterations: 4095}, {User: "a", Iterations: 16385}, {User: "a", Mechanisms: []string{"PLAIN"}}} {
		if _, err := AddUser(t.Context(), Target{}, o); !isUsage(err) {
			t.Errorf("%+v: %v", o, err)
		}
	}
	if _, err := AddUser(t.Context(), fake(t), PasswordOptions{User: "a", Password: password("")}); !isUsage(err) {
		t.Errorf("an empty password: %v", err)
	}
	if _, err := RemoveUsers(t.Context(), Target{}, nil, nil); !isUsage(err) {
		t.Errorf("nobody is removed: %v", err)
	}
}
