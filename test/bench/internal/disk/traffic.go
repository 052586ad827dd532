package disk

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Traffic is the bytes that block devices have transferred.
type Traffic struct{ Read, Written int64 }

// Sub returns the traffic since an earlier reading.
func (t Traffic) Sub(earlier Traffic) Traffic {
	return Traffic{t.Read - earlier.Read, t.Written - earlier.Written}
}

// TrafficOf sums the counters of the devices below some directories. A device that they share counts once.
func TrafficOf(dirs []string) (total Traffic, _ error) {
	counted := map[uint64]bool{}
	for _, dir := range dirs {
		var info unix.Stat_t
		err := unix.Stat(dir, &info)
		if err != nil {
			return total, fmt.Errorf("stat %s: %w", dir, err)
		}
		device := uint64(info.Dev)
		if counted[device] {
			continue
		}
		counted[device] = true
		text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
		if err != nil {
			return total, fmt.Errorf("%s is not on a block device: %w", dir, err)
		}
		const sectorBytes = 512
		var other, read, written int64
		_, err = fmt.Sscan(string(text), &other, &other, &read, &other, &other, &other, &written)
		if err != nil {
			return total, fmt.Errorf("parse the counters of the device of %s: %w", dir, err)
		}
		total.Read += read * sectorBytes
		total.Written += written * sectorBytes
	}
	return total, nil
}
