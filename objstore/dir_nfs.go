package objstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/streambus/streambus/internal/text/textfile"
)

// An NFS client caches attributes, and both the presence and the absence of directory entries, for up to a minute. A lock refreshes only the
// locked file, so stat(2) under .lock can report a version that another machine has replaced, or miss a file that it has created.
// A directory store therefore relies only on these guarantees, which hold with the default mount options (see nfs(5)):
//
//   - Opening a file or directory fetches its attributes from the server (close-to-open consistency).
//   - Cached entries are dropped when their directory's attributes have changed.
//   - link(2) is decided by the server, and never replaces a file.
//
// Probe refuses the mount options that disable these or the lock.

// revalidate makes the cached entries on the path to a name current, by opening each directory from the root down. It stops at the first
// error, which the caller's own access to the name then reports.
func (d *dirStore) revalidate(name string) {
	dir := d.root
	for part := range strings.SplitSeq(name, "/") {
		fd, err := syscall.Open(dir, syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
		if errors.Is(err, syscall.EINTR) {
			d.revalidate(name)
		}
		if err != nil {
			return
		}
		syscall.Close(fd)
		dir = filepath.Join(dir, part)
	}
}

// open opens an object's current file, and returns its current attributes.
func (d *dirStore) open(name string) (*os.File, fs.FileInfo, error) {
	d.revalidate(name)
	f, err := os.Open(d.path(name))
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

// stat is os.Stat without the cache. The file is closed again, because NFS keeps an open file that is replaced under a temporary name.
func (d *dirStore) stat(name string) (fs.FileInfo, error) {
	f, info, err := d.open(name)
	if errors.Is(err, fs.ErrPermission) { // the file of another user, which can still be replaced
		return os.Stat(d.path(name))
	}
	if err != nil {
		return nil, err
	}
	return info, f.Close()
}

// create gives the file temp the name of a new object, or fails with fs.ErrExist. The caller holds the lock, and has found the name absent.
// That finding can still be wrong if the server's timestamps are too coarse to tell two changes of the directory apart.
func (d *dirStore) create(temp, name string) error {
	err := os.Link(temp, d.path(name))
	if err == nil {
		return nil
	}
	if !errors.Is(err, fs.ErrExist) {
		return os.Rename(temp, d.path(name)) // the file system has no hard links
	}
	// If the response was lost, the client has repeated the request, and found its own link.
	own, ownErr := os.Stat(temp)
	found, foundErr := d.stat(name)
	if ownErr == nil && foundErr == nil && os.SameFile(own, found) {
		return nil
	}
	return err
}

const localLocks = "other machines do not see its locks"

var (
	unsafeNFSOptions = map[string]string{
		"nolock":           localLocks,
		"local_lock=all":   localLocks,
		"local_lock=flock": localLocks,
		"nocto":            "it does not see the changes of other machines",
	}
	unsafeSMBOptions = map[string]string{"nobrl": localLocks}
)

// unsafeOptions has, by the type of file system, the reason for each mount option with which conditional writes do not hold.
var unsafeOptions = map[string]map[string]string{"nfs": unsafeNFSOptions, "nfs4": unsafeNFSOptions, "cifs": unsafeSMBOptions, "smb3": unsafeSMBOptions}

// mountOptions refuses an unsafe NFS or SMB mount. The other steps of the probe cannot notice one, because they use a single client.
func (p *probe) mountOptions(ctx context.Context) error {
	b, ok := p.s.b.(*dirBackend)
	if !ok {
		return nil
	}
	root, err := b.call(ctx, func() (string, error) {
		b.dir.revalidate("") // mounts an automount point
		return filepath.EvalSymlinks(b.dir.root)
	})
	if ctx.Err() != nil {
		return fmt.Errorf("%s does not respond: %w", p.s, context.Cause(ctx))
	}
	if err != nil {
		return nil // the next step reports it
	}
	mounts, _ := textfile.Read(os.ReadFile, "/proc/self/mounts") // only Linux has it
	mountPoint, option, reason := unsafeMount(string(mounts), root)
	if option == "" {
		return nil
	}
	return p.unsupported("the mount %s has the option %s, so %s, and two nodes could overwrite each other's manifests; mount it without that option",
		mountPoint, option, reason)
}

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// unsafeMount returns the mount point of dir in a table in the format of fstab(5), and its first option in unsafeOptions, if any.
func unsafeMount(mounts, dir string) (mountPoint, option, reason string) {
	var options []string
	var reasons map[string]string
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		if len(fields) < 4 {
			continue
		}
		point := unescapeMountPoint.Replace(fields[1])
		if !strings.HasPrefix(dir+"/", strings.TrimSuffix(point, "/")+"/") || len(point) < len(mountPoint) {
			continue
		}
		mountPoint = point
		options = strings.Split(fields[3], ",")
		reasons = unsafeOptions[fields[2]]
	}
	for _, option := range options {
		if reasons[option] != "" {
			return mountPoint, option, reasons[option]
		}
	}
	return mountPoint, "", ""
}
