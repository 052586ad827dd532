//go:build linux && (amd64 || arm64) && !race && !msan && !asan

package rawcall

// These tests fail if a Go release changes the effect, in either direction. Each runs one workload in two processes, and compares how
// often their monitor threads have slept. The counts are cumulative, so a busy machine only delays the result.

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/streambus/streambus/internal/system/wakeful"
	"github.com/streambus/streambus/internal/testing/testwait"
)

const workloadVariable = "RAWCALL_WORKLOAD"

// workloads run in a child process, until its connection to the test ends.
var workloads = map[string]func(c *Conn){
	"ordinary echo": func(c *Conn) { echo(c.TCPConn) },
	"raw echo":      func(c *Conn) { echo(c) },
	"echo during a write that may fault": func(c *Conn) {
		socket, _ := c.SyscallConn()
		_ = socket.Write(func(fd uintptr) bool {
			for b := make([]byte, 1); ; {
				if _, err := c.Read(b); err != nil {
					return true
				}
				_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&b[0])), 1)
			}
		})
	},
	"ordinary wait": func(c *Conn) {
		go waitRepeatedly(func(fd int, b []byte) { _, _ = unix.Read(fd, b) })
		echo(c)
	},
	"blocking wait": func(c *Conn) {
		go waitRepeatedly(func(fd int, b []byte) {
			_, _ = blocking(unix.SYS_READ, uintptr(fd), unsafe.Pointer(&b[0]), uintptr(len(b)), 0)
		})
		echo(c)
	},
}

func echo(c net.Conn) {
	for b := make([]byte, 1); ; {
		if _, err := c.Read(b); err != nil {
			return
		}
		_, _ = c.Write(b)
	}
}

// waitRepeatedly stands for a slow disk. Each read takes long enough for a monitor that has backed off to find it twice.
func waitRepeatedly(read func(fd int, b []byte)) {
	timer, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, 0)
	for b := make([]byte, 8); err == nil; read(timer, b) {
		err = unix.TimerfdSettime(timer, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(30 * time.Millisecond))}, nil)
	}
	panic(err)
}

func TestMain(m *testing.M) {
	name := os.Getenv(workloadVariable)
	if name == "" {
		os.Exit(m.Run())
	}
	if strings.HasSuffix(name, "wait") {
		wakeful.Relaunch() // as in a node. The others let the monitor sleep, so that every ordinary call wakes it
	}
	c, err := net.FileConn(os.NewFile(3, "socket"))
	if err != nil {
		panic(err)
	}
	fmt.Println("ready")
	workloads[name](Wrap(c).(*Conn))
}

// child is a process that runs a workload.
type child struct {
	t       *testing.T
	conn    net.Conn
	monitor string // the path of the monitor thread's status
	initial int
}

func start(t *testing.T, workload string) *child {
	here, there := connect(t)
	socket, err := there.File()
	must(t, err)
	defer socket.Close()
	defer there.Close()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), workloadVariable+"="+workload, "GODEBUG=", "GOMAXPROCS=2")
	cmd.ExtraFiles = []*os.File{socket}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	_, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)

	// Linux lists threads in the order of their creation, and the monitor is the first that the runtime creates.
	tasks, err := os.Open(fmt.Sprintf("/proc/%d/task", cmd.Process.Pid))
	must(t, err)
	defer tasks.Close()
	threads, err := tasks.Readdirnames(2)
	must(t, err)
	c := &child{t: t, conn: here, monitor: tasks.Name() + "/" + threads[1] + "/status"}
	c.initial = c.monitorSleeps()
	return c
}

func (c *child) monitorSleeps() (n int) {
	status, err := os.ReadFile(c.monitor)
	must(c.t, err)
	_, value, _ := strings.Cut(string(status), "\nvoluntary_ctxt_switches:")
	_, err = fmt.Sscan(value, &n)
	must(c.t, err)
	return n - c.initial
}

func (c *child) roundTrip() {
	b := []byte{1}
	_, err := c.conn.Write(b)
	must(c.t, err)
	_, err = io.ReadFull(c.conn, b)
	must(c.t, err)
}

// compareMonitors waits until the monitor has woken far more often under one workload than under the other.
func compareMonitors(t *testing.T, busyWorkload, quietWorkload string) {
	const minSleeps, minRatio = 500, 3
	busy := start(t, busyWorkload)
	quiet := start(t, quietWorkload)
	defer func() {
		t.Logf("%s: %d sleeps; %s: %d", busyWorkload, busy.monitorSleeps(), quietWorkload, quiet.monitorSleeps())
	}()
	testwait.Until(t, "the monitor wakes far more often under "+busyWorkload+" than under "+quietWorkload, func() bool {
		busy.roundTrip()
		quiet.roundTrip()
		n := busy.monitorSleeps()
		return n >= minSleeps && n >= minRatio*quiet.monitorSleeps()
	})
}

func TestSocketCallsDoNotWakeTheMonitor(t *testing.T) {
	compareMonitors(t, "ordinary echo", "raw echo")
}

func TestBlockingCallsDoNotWakeTheMonitor(t *testing.T) {
	compareMonitors(t, "ordinary wait", "blocking wait")
}

func TestReadsAreOrdinaryDuringAWriteThatMayFault(t *testing.T) {
	compareMonitors(t, "echo during a write that may fault", "raw echo")
}
