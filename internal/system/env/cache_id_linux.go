package env

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// CacheID combines the boot ID with the inode number of the file system's directory in sysfs. The kernel creates that directory when it
// first mounts the device, with a number that it has not used before. Unlike a mount ID, it is the same in every mount namespace, so it
// survives the restart of a container. The boot ID alone would miss a volume that was detached and mounted again.
func (osFS) CacheID(dir string) string {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return ""
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(stat.Dev)), unix.Minor(uint64(stat.Dev))))
	if err != nil {
		return ""
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	for _, kind := range []string{"ext4", "xfs"} {
		if err := unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(device)), &stat); err == nil {
			return fmt.Sprintf("%s/%d", strings.TrimSpace(string(boot)), stat.Ino)
		}
	}
	return ""
}
