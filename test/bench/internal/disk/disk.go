// Package disk runs a command on a file system of its own: ext4 with a journal, on a loop device. The mounts are in the command's private
// mount namespace, so the kernel releases them and the device when its processes have exited. It needs Linux and root.
//
// test/bench/compare runs itself with it. Read disk.go first, then queue.go (the cloud disk's limits and timing)
// and fuse_linux.go (its server). traffic.go has the counters of any block device.
package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/streambus/streambus/test/bench/internal/child"
)

// Kind is the device below the file system.
type Kind string

const (
	// Journal is a sparse file, which the loop device accesses with direct I/O.
	Journal Kind = "journal"
	// Cloud is memory with the latency and the limits of a cloud's block storage.
	Cloud Kind = "cloud"
)

const (
	journalBytes = 24 << 30
	cloudBytes   = 4 << 30

	// imageName is the file below the loop device. It lies beside the mount point.
	imageName = "image"
)

// Description names the device for a report.
func (k Kind) Description() string {
	if k == Cloud {
		return fmt.Sprintf("a simulated cloud disk (%s, %d IOPS, %d MB/s)", cloudLatency, cloudIOPS, CloudBytesPerSecond/1_000_000)
	}
	return "a loop device"
}

// The scripts get the image and the mount point, followed by the command. Descriptor 3 is the connection to the FUSE server. If the command
// inherited it, its I/O would hang after the server's death, instead of failing.
const (
	mountFUSE = `mount --internal-only -t fuse -o fd=3,rootmode=100000,user_id=0,group_id=0 cloud-disk "$1"
exec 3>&-
`
	mountExt4 = `mkfs.ext4 -q -F -b 4096 -O has_journal -E nodiscard,lazy_itable_init=1,lazy_journal_init=1 "$1"
mount -o loop,noinit_itable "$1" "$2"
device="$(findmnt --noheadings --output=SOURCE "$2")"
losetup --direct-io=on "$device"
blockdev --setra 256 "$device" # 128 KiB, the default for NVMe devices; that of loop devices is 20 times as much
shift 2
exec "$@"
`
)

// Run creates a file system below parent, and runs the command line that command returns for its mount point.
func (k Kind) Run(ctx context.Context, parent string, command func(mountPoint string) []string) (err error) {
	if k != Journal && k != Cloud {
		return fmt.Errorf("unknown disk %q (allowed: %s, %s)", k, Journal, Cloud)
	}
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return errors.New("loop devices require Linux and root")
	}
	dir, err := os.MkdirTemp(parent, "streambus-disk-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	image, mountPoint := filepath.Join(dir, imageName), filepath.Join(dir, "mount")
	if err := errors.Join(os.Mkdir(mountPoint, 0o755), os.WriteFile(image, nil, 0o600), os.Truncate(image, journalBytes)); err != nil {
		return err
	}
	script := mountExt4
	if k == Cloud {
		script = mountFUSE + mountExt4
	}
	args := []string{"--mount", "--propagation=private", "sh", "-ec", script, "sh", image, mountPoint}
	cmd := exec.CommandContext(ctx, "unshare", append(args, command(mountPoint)...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if k == Journal {
		return child.Run(cmd)
	}
	return runWithServer(cmd)
}
