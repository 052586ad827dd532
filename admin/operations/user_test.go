package operations

import "testing"

func password(p string) func() (string, error) { return func() (string, error) { return p, nil } }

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
