//go:build !linux

package resources

import "golang.org/x/sys/unix"

func machineMemory() int64 {
	size, _ := unix.SysctlUint64("hw.memsize") // 0 on systems other than macOS
	return int64(size)
}
