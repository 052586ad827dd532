package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// objectStore is a server that others wrote, which speaks the protocol of one of the clouds.
type objectStore struct {
	name    string
	install string // fills $DIR
	command string // in $DIR; it listens on 127.0.0.1:$PORT and keeps its files in $DATA
	url     string
	env     []string
}

var objectStores = []objectStore{
	{
		name:    "versitygw",
		install: `GOBIN="$DIR" go install github.com/versity/versitygw/cmd/versitygw@v1.12.0`,
		command: `exec ./versitygw --port 127.0.0.1:$PORT --access access --secret s3cret posix "$DATA"`,
		url:     "s3://bucket/pre/fix?region=us-east-1&path-style=true&endpoint=http://127.0.0.1:PORT",
		env:     []string{"AWS_ACCESS_KEY_ID=access", "AWS_SECRET_ACCESS_KEY=s3cret", "OBJSTORE_FOLDERS=1"},
	},
	{
		name:    "fake-gcs-server",
		install: `GOBIN="$DIR" go install github.com/fsouza/fake-gcs-server@v1.56.1`,
		command: `exec ./fake-gcs-server -scheme http -host 127.0.0.1 -port $PORT -backend memory`,
		url:     "gs://bucket/pre/fix?endpoint=http://127.0.0.1:PORT",
	},
	{
		name:    "azurite",
		install: `npm install --prefix "$DIR" --no-audit --no-fund --loglevel=error azurite@3.35.0`,
		command: `exec node node_modules/azurite/dist/src/blob/main.js --blobHost 127.0.0.1 --blobPort $PORT --location "$DATA" --skipApiVersionCheck --disableTelemetry`,
		url:     "azblob://bucket/pre/fix?account=devstoreaccount1&endpoint=http://127.0.0.1:PORT/devstoreaccount1",
		env:     []string{"AZURE_STORAGE_KEY=" + azuriteKey},
	},
}

// azuriteKey is in Azure's documentation: every emulator has it.
const azuriteKey = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw=="

// TestObjectStores runs the suite of package objstore on each of them. Two of the three take minutes to build, so only the full tests do it.
func TestObjectStores(t *testing.T) {
	if !full {
		t.Skip("COMPAT_FULL=1 runs it")
	}
	for _, s := range objectStores {
		t.Run(s.name, func(t *testing.T) {
			dir := s.installed(t)
			addr := freePorts(t, 1)[0]
			_, port, _ := strings.Cut(addr, ":")
			server := exec.Command("sh", "-c", s.command)
			server.Dir = dir
			server.Env = append(os.Environ(), "PORT="+port, "DATA="+t.TempDir())
			startService(t, addr, server)
			test := exec.Command("go", "test", "-count=1", "-v", "-run=^TestConformance$", "./objstore")
			test.Dir = ".."
			test.Env = append(append(os.Environ(), s.env...), "OBJSTORE_CREATE=1", "OBJSTORE_URL="+strings.ReplaceAll(s.url, "PORT", port))
			out, err := test.CombinedOutput()
			if t.Logf("%s", lastBytes(out, 4000)); err != nil {
				t.Error(err)
			}
		})
	}
}

// installed returns the folder with the server, which is filled once.
func (s *objectStore) installed(t *testing.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "streambus-compat", "stores", s.name)
	done := filepath.Join(dir, "complete")
	if have, err := os.ReadFile(done); err == nil && string(have) == s.install {
		return dir
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	install := exec.Command("sh", "-c", s.install)
	install.Env = append(os.Environ(), "DIR="+dir)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("installing %s: %v\n%s", s.name, err, lastBytes(out, 4000))
	}
	if err := os.WriteFile(done, []byte(s.install), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}
