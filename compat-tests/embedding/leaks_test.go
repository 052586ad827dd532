// These tests use StreamBus as a dependency, the way another Go module does.
package embedding

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"testing"
	"time"
)

// checkLeaks fails the test if it ends with more goroutines or file descriptors than it has now. Both belong to the whole process, so the
// test must not be parallel.
func checkLeaks(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // makes the runtime open its poller
	must(t, err)
	must(t, l.Close())
	goroutines := runtime.NumGoroutine()
	descriptors := countDescriptors(t)
	t.Cleanup(func() {
		defer checkLeakProfile(t)
		defer debug.SetGCPercent(debug.SetGCPercent(-1)) // finalizers would close leaked files
		for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			if runtime.NumGoroutine() <= goroutines && countDescriptors(t) <= descriptors {
				return
			}
		}
		var stacks strings.Builder
		must(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
		t.Errorf("leaked %d goroutines and %d descriptors\n%s", runtime.NumGoroutine()-goroutines, countDescriptors(t)-descriptors, &stacks)
	})
}

// checkLeakProfile finds goroutines that can never resume, which the count misses if others have ended. It runs a garbage collection.
func checkLeakProfile(t *testing.T) {
	leaks := pprof.Lookup("goroutineleak")
	var stacks strings.Builder
	if must(t, leaks.WriteTo(&stacks, 1)); leaks.Count() > 0 {
		t.Error(&stacks)
	}
}

func countDescriptors(t *testing.T) int {
	dir, err := os.Open("/dev/fd")
	must(t, err)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	must(t, err)
	return len(names)
}

// /debug/vars is the documented exception: the Prometheus client imports expvar.
func TestDefaultMuxHasNoRoutes(t *testing.T) {
	for _, path := range []string{"/", "/metrics", "/debug/pprof/", "/debug/requests", "/debug/events"} {
		if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", path, nil)); pattern != "" {
			t.Errorf("the default mux serves %s", pattern)
		}
	}
}
