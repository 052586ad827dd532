package compat

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// unitFile is the service as the packages have it.
const unitFile = "../deploy/systemd/streambus.service"

func TestSystemdUnitIsValid(t *testing.T) {
	parallel(t)
	needTool(t, "systemd-analyze")
	unit, err := os.ReadFile(unitFile)
	if err != nil {
		t.Fatal(err)
	}
	here, err := filepath.Abs(program)
	if err != nil {
		t.Fatal(err)
	}
	copied := filepath.Join(t.TempDir(), "streambus.service")
	if err := os.WriteFile(copied, []byte(strings.ReplaceAll(string(unit), "/usr/bin/streambus", here)), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("systemd-analyze", "verify", copied).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// The unit blocks system calls that a broker does not need. The test traces those that it makes from startup to shutdown.
func TestSystemdUnitAllowsBrokerSyscalls(t *testing.T) {
	parallel(t)
	needTool(t, "strace")
	allowed := allowedCalls(t, "@system-service")
	manager := filepath.Join(t.TempDir(), "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: manager, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	report := filepath.Join(t.TempDir(), "strace")
	b := newBroker(t)
	b.env = append(os.Environ(), "NOTIFY_SOCKET="+manager, "WATCHDOG_USEC=300000")
	b.wrap = []string{"strace", "-f", "-c", "-o", report}
	b.start()
	for _, want := range []string{"STATUS=Starting", "READY=1\n", "WATCHDOG=1", "WATCHDOG=1"} {
		told := make([]byte, 4096)
		l.SetReadDeadline(time.Now().Add(readyWithin))
		if n, err := l.Read(told); err != nil || !strings.HasPrefix(string(told[:n]), want) {
			t.Fatalf("the service manager is told %q (%v), want %q", told[:n], err, want)
		}
	}
	produce := exec.Command(program, "produce", "calls", "-b", b.addr)
	produce.Stdin = strings.NewReader("one\ntwo\n")
	if out, err := produce.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := exec.Command(program, "consume", "calls", "-b", b.addr, "-e").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b.stop()
	text, err := os.ReadFile(report)
	if err != nil {
		t.Fatal(err)
	}
	calls := 0
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 5 || fields[0][0] < '0' || fields[0][0] > '9' || fields[len(fields)-1] == "total" {
			continue
		}
		calls++
		if call := fields[len(fields)-1]; !allowed[call] {
			t.Errorf("a broker calls %s, which the unit refuses", call)
		}
	}
	if calls < 20 {
		t.Errorf("only %d system calls found in\n%s", calls, text)
	}
}

// allowedCalls are the system calls of one of systemd's sets.
func allowedCalls(t *testing.T, set string) map[string]bool {
	t.Helper()
	needTool(t, "systemd-analyze")
	out, err := exec.Command("systemd-analyze", "syscall-filter").Output()
	if err != nil {
		t.Fatal(err)
	}
	sets, name := map[string][]string{}, ""
	for line := range strings.Lines(string(out)) {
		switch word := strings.TrimSpace(line); {
		case word == "" || word[0] == '#':
		case line[0] == '@':
			name = word
		default:
			sets[name] = append(sets[name], word)
		}
	}
	calls := map[string]bool{}
	var add func(set string)
	add = func(set string) {
		for _, word := range sets[set] {
			if calls[word] = true; word[0] == '@' {
				add(word)
			}
		}
	}
	add(set)
	return calls
}
