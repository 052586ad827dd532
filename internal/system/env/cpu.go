package env

import (
	"syscall"
	"time"
)

// UsedCPU is the time that this process has had of all processors.
func UsedCPU() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for wrong arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
