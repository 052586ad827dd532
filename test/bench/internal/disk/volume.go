package disk

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Volume has the limits of a cloud disk.
type Volume struct{ BytesPerSecond, IOPS int64 }

var (
	// Small is a default gp3 volume. A cloud disk starts as one.
	Small = Volume{125_000_000, 3000}
	// Large is one with provisioned bandwidth and IOPS.
	Large = Volume{500_000_000, 12_000}
)

func (v Volume) String() string {
	return fmt.Sprintf("%d IOPS, %d MB/s", v.IOPS, v.BytesPerSecond/1_000_000)
}

// volumeAttribute is the extended attribute of the image by which a command sends new limits to the server.
const volumeAttribute = "user.volume"

// Apply changes the limits of the cloud disk at a mount point of Run, while it is in use.
func (v Volume) Apply(mountPoint string) error {
	image := filepath.Join(filepath.Dir(mountPoint), imageName)
	err := unix.Setxattr(image, volumeAttribute, fmt.Append(nil, v.BytesPerSecond, v.IOPS), 0)
	if err != nil {
		return fmt.Errorf("change the limits of %s: %w", image, err)
	}
	return nil
}
