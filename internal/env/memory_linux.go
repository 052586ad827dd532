package env

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// ReleaseCode gives back the pages of the program file that are mapped now. Most of them were needed by the start alone. Those that are needed again are
// still in the page cache, and are mapped when they are next touched. It changes nothing else, so an error does no harm.
func ReleaseCode() error {
	self, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err
	}
	return releaseFile(self)
}

// releaseFile gives back what is mapped of a file and is still the same as in the file. What was changed would be lost, and that is not only where this
// process may write: the dynamic linker writes addresses, and then has their pages protected.
func releaseFile(path string) error {
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		return err
	}
	defer f.Close()
	var from, to uintptr // of a mapping of the file, until it is known whether it was changed
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var first, last uintptr
		var access string
		if n, _ := fmt.Sscanf(lines.Text(), "%x-%x %s", &first, &last, &access); n == 3 {
			if from, to = 0, 0; len(access) > 1 && access[1] != 'w' && strings.HasSuffix(lines.Text(), " "+path) {
				from, to = first, last
			}
			continue
		}
		if changed, ok := strings.CutPrefix(lines.Text(), "Anonymous:"); !ok || to == 0 || strings.TrimSpace(changed) != "0 kB" {
			continue
		}
		if _, _, errno := unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_DONTNEED); errno != 0 {
			return errno
		}
	}
	return nil
}
