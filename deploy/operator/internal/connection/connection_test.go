package connection

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPassword(t *testing.T) {
	const users = "SCRAM-SHA-512=[name=admin2,password=other]\r\nSCRAM-SHA-256=[name=admin,password=weak]\nSCRAM-SHA-512=[password=\"a=]b\",name=\"admin\"] \n"
	for _, c := range []struct {
		files map[string]string
		want  string // empty: an error
	}{
		{map[string]string{"users": users}, "a=]b"},
		{map[string]string{"users": users, "password": "changed\r\n"}, "changed"},
		{map[string]string{"users": "SCRAM-SHA-512=[name=admin,salt=eA==,saltedpassword=eA==]"}, ""},
		{nil, ""},
	} {
		s := Settings{User: "admin", UsersDir: t.TempDir()}
		for name, text := range c.files {
			if err := os.WriteFile(filepath.Join(s.UsersDir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := s.password(); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%v: got %q, %v", c.files, got, err)
		}
	}
}
