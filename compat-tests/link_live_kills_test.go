package compat

import (
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// sourceGate is a proxy between a link and Kafka. A switch needs Kafka between any two of its steps until it has verified the mirrors.
// The gate stops all requests once a step is logged, so that the switch cannot outrun a kill.
type sourceGate struct{ closed atomic.Pointer[func() bool] }

// listen returns an address that leads to target.
func (g *sourceGate) listen(t *testing.T, target string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go g.serve(client, target)
		}
	}()
	return l.Addr().String()
}

func (g *sourceGate) serve(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		defer client.Close()
		io.Copy(client, server)
	}()
	buffer := make([]byte, 32<<10)
	for n, err := client.Read(buffer); err == nil; n, err = client.Read(buffer) {
		for closed := g.closed.Load(); closed != nil && (*closed)(); closed = g.closed.Load() {
			time.Sleep(pollInterval)
		}
		server.Write(buffer[:n])
	}
}

// watchLogs returns a function that reports whether one of the brokers has logged a text since this call.
func watchLogs(t *testing.T, text string, brokers ...*broker) func() bool {
	starts := map[*os.File]int64{}
	for _, b := range brokers {
		f, err := os.Open(b.logPath)
		noError(t, err)
		t.Cleanup(func() { f.Close() })
		starts[f] = int64(len(b.logText()))
	}
	return func() bool {
		for f, start := range starts {
			added, _ := io.ReadAll(io.NewSectionReader(f, start, 1<<30))
			if strings.Contains(string(added), text) {
				return true
			}
		}
		return false
	}
}

// kills interrupts a switch after each step, by killing the command alone, with the node that drives it, and with another node. After
// the last step the switch may complete, so that step has only one kill.
func (m *liveMigration) kills() (steps []func()) {
	for i, step := range []string{"paused", "drained", "sealed"} {
		for _, victim := range []*broker{nil, m.bus.node(1), m.bus.nodes[1+i%2]} {
			steps = append(steps, func() { m.interruptSwitch(step, victim) })
		}
	}
	return append(steps, func() { m.interruptSwitch("verified", m.bus.node(1)) })
}

// interruptSwitch kills the command, and victim unless it is nil, when node 1 has logged a step.
func (m *liveMigration) interruptSwitch(step string, victim *broker) {
	t, driver := m.t, m.bus.node(1)
	reached := watchLogs(t, "step="+step, driver)
	m.gate.closed.Store(&reached)
	defer m.gate.closed.Store(nil)
	var cancelled func() bool
	eventually(t, "a switch has "+step, func() bool {
		if m.hasSwitched() {
			t.Fatalf("the switch is complete before the kill after %q", step)
		}
		cancelled = watchLogs(t, "forwarding again", m.bus.nodes...)
		// A killed node forgets the writes that it has forwarded, which then count as direct for 30 s.
		cmd := exec.CommandContext(t.Context(), program, "link", "switch", "kafka", "--force", "-b", driver.addr)
		cmd.Stderr = t.Output()
		noError(t, cmd.Start())
		exited := make(chan error, 1)
		go func() { exited <- cmd.Wait() }()
		for len(exited) == 0 && !reached() {
			time.Sleep(500 * time.Microsecond)
		}
		if !reached() {
			time.Sleep(2 * time.Second)
			return false
		}
		if victim != nil {
			victim.kill9()
			t.Logf("killed node %d", victim.id)
		}
		cmd.Process.Kill()
		t.Logf("the command ended after %q: %v", step, <-exited)
		return true
	})
	if victim != driver {
		eventually(t, "the switch is cancelled", cancelled)
	}
	m.gate.closed.Store(nil)
	if victim != nil {
		awaitRoutineProgress(m.loads) // one of the clusters accepts writes without the node
		victim.start()
		m.bus.whole()
	}
}
