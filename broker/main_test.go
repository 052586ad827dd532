package broker

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// TestMain fails the package if goroutines of a broker outlive the tests that started it. A bubble checks that itself, so this is for
// the tests on real sockets. Any other goroutine fails it if it can never resume.
func TestMain(m *testing.M) {
	code := m.Run()
	if code == 0 {
		if left := leftGoroutines() + testwait.LeakedGoroutines(); left != "" {
			fmt.Fprintf(os.Stderr, "goroutines are left:\n%s\n", left)
			code = 1
		}
	}
	os.Exit(code)
}

// leftGoroutines returns the goroutines that still run this project's code. It gives them some time to end.
func leftGoroutines() string {
	var left []string
	for deadline := time.Now().Add(readTimeout); time.Now().Before(deadline); {
		left = left[:0]
		for _, g := range otherGoroutines() {
			if strings.Contains(g, "streambus/broker.(*") || strings.Contains(g, "streambus/partition.(*") {
				left = append(left, g)
			}
		}
		if len(left) == 0 {
			return ""
		}
		time.Sleep(20 * time.Millisecond)
	}
	return strings.Join(left, "\n\n")
}

// otherGoroutines returns the stacks of all goroutines except the caller.
func otherGoroutines() []string {
	for size := 1 << 18; ; size *= 2 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return strings.Split(string(buf[:n]), "\n\n")[1:]
		}
	}
}
