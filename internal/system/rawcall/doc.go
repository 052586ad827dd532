// Package rawcall makes a node's frequent system calls without involving the Go runtime's monitor thread (sysmon). It changes their CPU
// cost, never their result. Package env drives it. Read calls_raw.go first.
//
// sysmon takes the processor from a goroutine that it finds in the same system call twice. It then polls 50 times at 20 µs before it backs
// off to 10 ms, and at that rate it finds even short calls twice, so a busy node keeps it polling. This package leaves it nothing to find:
//
//   - A call that always waits for the disk gives up its processor beforehand.
//   - A call on a non-blocking socket is raw: the runtime does not learn of it.
//
// A raw call must never wait for a disk. Its goroutine cannot be stopped, so the next garbage collection would stall the whole process.
// sendfile, buffered file writes and socket writes from a file mapping are therefore ordinary calls.
//
// sysmon also polls quickly whenever it returns from deep sleep, which the end of each sync would cause. Package wakeful prevents that.
//
// All calls are ordinary ones except on Linux on amd64 and arm64, and also under the race detector and the sanitizers, which depend on
// the annotations in package syscall.
package rawcall
