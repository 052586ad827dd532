package compat

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/streambus/streambus/internal/testing/launcher"
)

func freePorts(t testing.TB, n int) []string {
	t.Helper()
	addresses, err := launcher.FreeAddresses(n)
	if err != nil {
		t.Fatal(err)
	}
	return addresses
}

// launch starts a process that dies with the tests.
func launch(t testing.TB, cmd *exec.Cmd, logFile string) *launcher.Process {
	t.Helper()
	cmd.SysProcAttr = dieWithParent()
	process, err := launcher.Start(cmd, logFile)
	if err != nil {
		t.Fatal(err)
	}
	return process
}

// startService runs a server until the end of the test, and waits until it listens.
func startService(t *testing.T, address string, cmd *exec.Cmd) *launcher.Process {
	t.Helper()
	process := launch(t, cmd, filepath.Join(t.TempDir(), "log"))
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("end of the log of %s:\n%s", cmd.Path, process.LogTail())
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	err := process.Await(ctx, launcher.Listening(address))
	if err != nil {
		t.Fatalf("%s: %v", cmd.Path, err)
	}
	return process
}
