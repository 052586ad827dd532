package security

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
)

func TestFirstUsersAreReadAsKafkaStorageTakesThem(t *testing.T) {
	salt := func() []byte { return []byte("grain") }
	users, err := ParseScramUsers("SCRAM-SHA-256=[name=alice,password=\"a=b\",iterations=8192]\r\n# spare\n\nSCRAM-SHA-512=[name=bob,password=x]\n", salt)
	if err != nil || len(users) != 2 || users[0].Name != "alice" || users[1].Mechanism != ScramSHA512 {
		t.Fatalf("%+v, %v", users, err)
	}
	want, _ := NewScramCredential(ScramSHA256, config.NewSecret("a=b"), []byte("grain"), 8192)
	if users[0].Credential.StoredKey.Reveal() != want.StoredKey.Reveal() || users[0].Credential.Iterations != 8192 {
		t.Errorf("%+v", users[0].Credential)
	}
	for _, bad := range []string{
		"PLAIN=[name=a,password=secret]", "SCRAM-SHA-256", "SCRAM-SHA-256=name=a", "SCRAM-SHA-256=[name=a]", "SCRAM-SHA-256=[password=secret]",
		"SCRAM-SHA-256=[name=a,password=secret,iterations=1]", "SCRAM-SHA-256=[name=a,password=secret,more=1]", "SCRAM-SHA-256=[name=a,password=secret,secret]",
		"SCRAM-SHA-256=[name=a,saltedpassword=c2VjcmV0]", "SCRAM-SHA-256=[name=a,salt=!,password=secret]",
	} {
		if _, err := ParseScramUsers(bad, salt); err == nil || strings.Contains(err.Error(), "secret") && !strings.Contains(bad, "saltedpassword") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestWrongSeparatorDoesNotRevealThePassword(t *testing.T) {
	_, err := ParseScramUsers("SCRAM-SHA-512=[name=alice;password=s3cret]", func() []byte { return []byte("salt") })
	if err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("got %v", err)
	}
}

func TestInitialUserNeverGetsTheNextUsersPassword(t *testing.T) {
	salt := func() []byte { return []byte("salt") }
	parse := func(separator string) ([]ScramUser, error) {
		return ParseScramUsers("SCRAM-SHA-512=[name=admin,password=first]"+separator+"SCRAM-SHA-512=[name=bob,password=second]\n", salt)
	}
	want, _ := NewScramCredential(ScramSHA512, config.NewSecret("first"), salt(), MinScramIterations)
	for _, separator := range []string{"\n", "\r\n", "\r"} {
		users, err := parse(separator)
		if err != nil || len(users) != 2 || users[0].Credential.StoredKey.Reveal() != want.StoredKey.Reveal() {
			t.Errorf("separator %q: %d users, %v", separator, len(users), err)
		}
	}
	for _, separator := range []string{" ", ";", ",", ""} {
		if _, err := parse(separator); err == nil || !strings.Contains(err.Error(), "a line of its own") {
			t.Errorf("separator %q: %v", separator, err)
		}
	}
}
