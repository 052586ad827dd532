package helm

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestPasswordScriptDecodesFiles(t *testing.T) {
	script, err := os.ReadFile(folder + "/files/password.sh")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"password": "first\n",
		"users":    "SCRAM-SHA-512=[name=admin,password=first]\nSCRAM-SHA-512=[name=app,password=second]\n",
	} {
		utf16 := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
		for _, content := range []string{text, strings.ReplaceAll(text, "\n", "\r\n"), strings.ReplaceAll(text, "\n", "\r"), "\ufeff" + text, utf16} {
			cmd := exec.Command("sh", "-c", "user=admin\n"+strings.ReplaceAll(string(script), "/etc/streambus/users", ".")+`printf %s "$STREAMBUS_SASL_PASSWORD"`)
			cmd.Dir = t.TempDir()
			if err := os.WriteFile(filepath.Join(cmd.Dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := cmd.CombinedOutput(); err != nil || string(got) != "first" {
				t.Errorf("%q: got %q, %v", content, got, err)
			}
		}
	}
}
