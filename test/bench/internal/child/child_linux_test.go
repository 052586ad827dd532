package child

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"
)

const parentVariable = "CHILD_TEST_PARENT"

// TestMain can play the benchmark. It starts cat from a thread that then exits, and reports when that has happened.
func TestMain(m *testing.M) {
	if os.Getenv(parentVariable) == "" {
		os.Exit(m.Run())
	}
	cat := exec.Command("cat")
	cat.Stdin, cat.Stdout = os.Stdin, os.Stdout
	thread := make(chan int)
	go func() {
		runtime.LockOSThread()
		err := Start(cat, syscall.SIGKILL, cat.Start)
		if err != nil {
			os.Exit(1)
		}
		thread <- syscall.Gettid()
	}()
	for id := <-thread; syscall.Tgkill(os.Getpid(), id, 0) == nil; {
		time.Sleep(time.Millisecond)
	}
	fmt.Println("started")
	_ = cat.Wait()
}

func init() { runtime.LockOSThread() } // Go never ends the main thread, so the other goroutines must not get it

func TestChildEndsWithTheProcessAndNotWithItsCallersThread(t *testing.T) {
	input, toChild, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	defer toChild.Close()
	fromChild, output, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer fromChild.Close()
	parent := exec.Command(os.Args[0])
	parent.Env = append(os.Environ(), parentVariable+"=1")
	parent.Stdin, parent.Stdout = input, output
	err = parent.Start()
	output.Close()
	if err != nil {
		t.Fatal(err)
	}
	_ = fromChild.SetReadDeadline(time.Now().Add(time.Minute))
	lines := bufio.NewReader(fromChild)
	started, _ := lines.ReadString('\n')
	fmt.Fprintln(toChild, "alive")
	echo, _ := lines.ReadString('\n')
	if started+echo != "started\nalive\n" {
		t.Errorf("got %q and %q", started, echo)
	}
	_ = parent.Process.Kill()
	_ = parent.Wait()
	_, err = lines.ReadByte()
	if err != io.EOF {
		t.Errorf("the child still has its output open: %v", err)
	}
}
