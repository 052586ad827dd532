package launcher

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func startScript(t *testing.T, logFile, script string) *Process {
	t.Helper()
	p, err := Start(exec.Command("sh", "-c", script), logFile)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

func TestAwaitReportsAnEarlyExitWithTheLogOfAllRuns(t *testing.T) {
	logFile := filepath.Join(t.TempDir(), "log")
	err := startScript(t, logFile, "echo first").Wait()
	if err != nil {
		t.Fatal(err)
	}
	p := startScript(t, logFile, "echo second >&2; exit 3")
	err = p.Await(t.Context(), func() error { return errors.New("no") })
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.HasSuffix(err.Error(), "first\nsecond\n") {
		t.Errorf("Await: %v", err)
	}
	if p.Running() || p.Stop(t.Context(), syscall.SIGTERM) == nil {
		t.Error("a process that has exited counts as running")
	}
}

func TestStopFailsIfTheSignalIsIgnored(t *testing.T) {
	p := startScript(t, filepath.Join(t.TempDir(), "log"), "trap '' TERM; echo ready; exec sleep 600")
	err := p.Await(t.Context(), func() error {
		if p.LogTail() != "ready\n" {
			return errors.New("no output")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err = p.Stop(ctx, syscall.SIGTERM)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Stop: %v", err)
	}
	err = p.Stop(t.Context(), syscall.SIGKILL)
	if err != nil || p.Wait() == nil {
		t.Errorf("Stop with SIGKILL: %v, and the exit: %v", err, p.Wait())
	}
}

func TestFreeAddressesDoNotCollide(t *testing.T) {
	given := map[string]bool{}
	for range 100 {
		addresses, err := FreeAddresses(3)
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		for _, address := range append(addresses, l.Addr().String()) {
			if given[address] {
				t.Fatalf("%s was assigned twice", address)
			}
			given[address] = true
		}
	}
}
