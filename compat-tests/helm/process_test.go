package helm

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// program is the binary under test.
var program = func() string {
	if path := os.Getenv("STREAMBUS_BIN"); path != "" {
		return path
	}
	path, _ := filepath.Abs("../../bin/streambus")
	return path
}()

func try(t *testing.T, in string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin = strings.NewReader(in)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func run(t *testing.T, in string, args ...string) string {
	t.Helper()
	out, err := try(t, in, args...)
	if err != nil {
		t.Fatalf("streambus %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return out
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// nextPort is below the ephemeral range, so that no outgoing connection takes a port before its node starts.
var nextPort = 2000 + rand.IntN(1500)

func freeAddress(t *testing.T) string {
	t.Helper()
	for range 1000 {
		nextPort++
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", nextPort)); err == nil {
			_ = l.Close()
			return l.Addr().String()
		}
	}
	t.Fatal("no free port")
	return ""
}

// start runs a server until the test ends or stop is called.
func start(t *testing.T, cmd *exec.Cmd) (stop func()) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(func() {
		stop()
		_ = log.Close()
		if t.Failed() {
			t.Logf("%s\n%s", cmd.Args, read(t, log.Name()))
		}
	})
	return stop
}

// eventually retries until the attempt succeeds, and returns its output.
func eventually(t *testing.T, attempt func() (string, error)) string {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(250 * time.Millisecond) {
		out, err := attempt()
		if err == nil {
			return out
		}
		if time.Now().After(end) {
			t.Fatalf("%v: %s", err, out)
		}
	}
}
