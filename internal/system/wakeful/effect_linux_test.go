package wakeful

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// startIdle starts a process that blocks on its input, and returns a function that counts how often its threads have gone to sleep.
func startIdle(t *testing.T, mode string) (sleeps func() int) {
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), "WAKEFUL_IDLE="+mode, "GODEBUG=")
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = c.Wait()
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return func() (total int) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", c.Process.Pid))
		for _, thread := range threads {
			status, err := os.ReadFile(thread)
			if err != nil {
				t.Fatal(err)
			}
			_, value, found := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
			var n int
			if _, err := fmt.Sscan(value, &n); !found || err != nil {
				t.Fatalf("%s has no count of context switches", thread)
			}
			total += n
		}
		return total
	}
}

// This test fails if a Go release ends the side effect of schedtrace, or if sysmon no longer sleeps without it. The package is then useless.
func TestMonitorKeepsPollingWhileIdle(t *testing.T) {
	const polls = 100 // more than the burst of about 60 that precedes a deep sleep
	plain := startIdle(t, "plain")
	relaunched := startIdle(t, "relaunched")
	plainBefore, relaunchedBefore := plain(), relaunched()
	testwait.Until(t, "sysmon polls in the relaunched process while it sleeps in the plain one", func() bool {
		if now := plain(); now != plainBefore {
			plainBefore, relaunchedBefore = now, relaunched()
		}
		return relaunched()-relaunchedBefore >= polls
	})
}
