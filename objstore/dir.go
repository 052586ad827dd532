package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/streambus/streambus/internal/system/env"
)

// dirStore stores objects as files. Several machines can share the directory if its file locks work across them, as with NFSv4.
// The directory must exist, so that a missing mount is not filled by accident.
//
// A file is written in .tmp, synced, and linked or renamed while .lock is held. Its version is its modification time and size; a replacement
// always gets a later time. dir_nfs.go explains how the store avoids stale caches.
//
// Its methods block for as long as the file system does. dirBackend calls them on other goroutines.
type dirStore struct {
	root          string
	clock         env.Clock
	groupReadable bool
	swept         sync.Once
	mu            sync.Mutex // taken before .lock, so that goroutines of this process do not poll
}

func openDir(u *url.URL, o Options) (*Store, error) {
	if u.Host != "" || !filepath.IsAbs(u.Path) {
		return nil, fmt.Errorf("file://%s%s: a file URL needs an absolute path, as in file:///mnt/archive", u.Host, u.Path)
	}
	root := filepath.Clean(u.Path)
	dir := &dirStore{root: root, clock: o.Env.Clock, groupReadable: o.GroupReadable}
	return newStore("file://"+root, "", &dirBackend{dir, semaphore.NewWeighted(maxDirCalls)}, o), nil
}

func dirVersion(info fs.FileInfo) Version {
	return Version(strconv.FormatInt(info.ModTime().UnixNano(), 36) + "-" + strconv.FormatInt(info.Size(), 36))
}

// dirError converts an error other than that of a missing object, so a path that does not exist means that the root has gone.
func dirError(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &Error{Text: short(err.Error() + ": check that the directory exists and is mounted"), kind: ErrNoStore}
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, syscall.ESTALE):
		return transportError(err)
	}
	return permanent(err)
}

// checkRoot is called after a name was not found, which proves nothing without the root.
func (d *dirStore) checkRoot() error {
	if _, err := os.Stat(d.root + "/"); err != nil {
		return dirError(err)
	}
	return nil
}

func (d *dirStore) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

func (d *dirStore) put(ctx context.Context, name string, content io.Reader, replaces Version) (Version, error) {
	temp, err := d.write(content)
	if err != nil {
		return "", dirError(err)
	}
	defer os.Remove(temp)
	unlock, err := d.lock(ctx)
	if err != nil {
		return "", dirError(err)
	}
	defer unlock()
	path := d.path(name)
	old, err := d.stat(name)
	switch {
	case replaces == Any:
	case errors.Is(err, fs.ErrNotExist):
		if replaces != Absent {
			return "", cmp.Or[error](d.checkRoot(), responseError(http.StatusPreconditionFailed, "", ""))
		}
	case err != nil:
		return "", dirError(err)
	case replaces != dirVersion(old):
		return "", responseError(http.StatusPreconditionFailed, "", "")
	default:
		if err := makeLater(temp, old.ModTime()); err != nil {
			return "", dirError(err)
		}
	}
	above, err := d.mkdirAll(filepath.Dir(path))
	if err != nil {
		return "", permanent(err)
	}
	info, err := os.Stat(temp)
	err = cmp.Or(err, ctx.Err()) // an abandoned call changes nothing from here on
	if err == nil && replaces == Absent {
		err = d.create(temp, name)
	} else if err == nil {
		err = os.Rename(temp, path)
	}
	if errors.Is(err, fs.ErrExist) {
		return "", responseError(http.StatusPreconditionFailed, "", "")
	}
	if err != nil {
		return "", dirError(err)
	}
	// After an error here the file may or may not be durable, so the outcome is uncertain.
	for dir := filepath.Dir(path); len(dir) >= len(above); dir = filepath.Dir(dir) {
		if err := syncDir(dir); err != nil {
			return "", transportError(err)
		}
	}
	return dirVersion(info), nil
}

// mkdirAll creates dir and its parents, but never the root, which may have been moved or unmounted. It returns the deepest directory
// that existed already.
func (d *dirStore) mkdirAll(dir string) (existing string, err error) {
	if _, err := os.Stat(dir); err == nil || len(dir) <= len(d.root) {
		return dir, err
	}
	if existing, err = d.mkdirAll(filepath.Dir(dir)); err != nil {
		return "", err
	}
	err = os.Mkdir(dir, 0o750)
	if err == nil {
		d.assignToOwner(func(uid, gid int) error { return os.Lchown(dir, uid, gid) })
	} else if !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return existing, nil
}

// write returns the path of a synced file with the content.
func (d *dirStore) write(content io.Reader) (string, error) {
	tmp := filepath.Join(d.root, ".tmp")
	if _, err := d.mkdirAll(tmp); err != nil {
		return "", err
	}
	d.swept.Do(func() { removeOld(tmp, d.clock.Now().Add(-24*time.Hour)) })
	f, err := os.CreateTemp(tmp, "put-")
	if err != nil {
		return "", err
	}
	d.assignToOwner(f.Chown)
	err = copyToFile(f, content)
	if err == nil && d.groupReadable {
		err = f.Chmod(0o640)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		os.Remove(f.Name())
		return "", err
	}
	return f.Name(), nil
}

// assignToOwner gives a new file of the superuser to the owner of the store, so that the nodes can read what a command writes under sudo.
// If the root belongs to the superuser, the owner is the first writer, which has created .tmp.
func (d *dirStore) assignToOwner(chown func(uid, gid int) error) {
	if os.Geteuid() != 0 {
		return
	}
	for _, dir := range []string{d.root, filepath.Join(d.root, ".tmp")} {
		var info syscall.Stat_t
		err := syscall.Stat(dir, &info)
		if err == nil && info.Uid != 0 {
			_ = chown(int(info.Uid), int(info.Gid)) // a network file system may not permit it
			return
		}
	}
}

func (d *dirStore) openLockFile() (*os.File, error) {
	path := filepath.Join(d.root, ".lock")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	}
	d.assignToOwner(f.Chown)
	return f, nil
}

// writeOutBytes is how much of an object is written to a local disk at a time.
const writeOutBytes = 256 << 10

// copyToFile copies r to f. A local disk may also hold a log directory, whose syncs would wait while a whole object is written
// back at once, so it gets the object in pieces. On a network file system, waiting for each piece would only slow the upload.
func copyToFile(f *os.File, r io.Reader) error {
	local := env.SuitsDirectWrites(env.NewOSFS(), filepath.Dir(f.Name()))
	buf := make([]byte, 32<<10)
	for {
		n, err := io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(r, writeOutBytes), buf) // File.ReadFrom would allocate its own buffer
		if err == nil && local && n == writeOutBytes {
			err = env.WriteOutDescriptor(f)
		}
		if err != nil || n < writeOutBytes {
			return err
		}
	}
}

// removeOld removes the temporary files of crashed processes.
func removeOld(dir string, before time.Time) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.ModTime().Before(before) {
			os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// makeLater sets a modification time after old, even on file systems with a resolution of two seconds.
func makeLater(path string, old time.Time) error {
	for _, step := range []time.Duration{0, time.Microsecond, time.Second, 2 * time.Second, 4 * time.Second} {
		if step > 0 {
			if err := os.Chtimes(path, time.Time{}, old.Add(step)); err != nil {
				return err
			}
		}
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if info.ModTime().After(old) {
			return nil
		}
	}
	return fmt.Errorf("the file system of %s does not store modification times, which conditional writes require", path)
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// lock keeps other processes, and other goroutines of this one, from renaming and removing.
func (d *dirStore) lock(ctx context.Context) (unlock func(), err error) {
	d.mu.Lock()
	defer func() {
		if err != nil {
			d.mu.Unlock()
		}
	}()
	f, err := d.openLockFile()
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() {
				f.Close()
				d.mu.Unlock()
			}, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR) {
			f.Close()
			return nil, err
		}
		t := d.clock.NewTimer(2 * time.Millisecond)
		select {
		case <-t.C():
		case <-ctx.Done():
			t.Stop()
			f.Close()
			return nil, context.Cause(ctx)
		}
	}
}

// get opens an object for a read of a range. The caller closes the file.
func (d *dirStore) get(name string, from, length int64, is Version) (Object, *os.File, error) {
	f, info, err := d.open(name)
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.checkRoot(); err != nil {
			return Object{}, nil, err
		}
		f, info, err = d.open(name) // the root may have returned in between
	}
	if errors.Is(err, fs.ErrNotExist) {
		return Object{}, nil, responseError(http.StatusNotFound, "", err.Error())
	} else if err != nil {
		return Object{}, nil, dirError(err)
	}
	switch {
	case info.IsDir():
		err = responseError(http.StatusNotFound, "", "")
	case is != Absent && is != dirVersion(info):
		err = responseError(http.StatusPreconditionFailed, "", "")
	case from >= info.Size() && (from > 0 || length >= 0):
		err = responseError(http.StatusRequestedRangeNotSatisfiable, "", "")
	}
	if err != nil {
		f.Close()
		return Object{}, nil, err
	}
	return Object{Size: info.Size(), Version: dirVersion(info)}, f, nil
}

// delete also removes directories that become empty.
func (d *dirStore) delete(ctx context.Context, name string) error {
	unlock, err := d.lock(ctx)
	if err != nil {
		return dirError(err)
	}
	defer unlock()
	path := d.path(name)
	info, err := d.stat(name)
	if isMissing(err) || err == nil && info.IsDir() {
		return d.checkRoot()
	}
	if err = cmp.Or(err, ctx.Err()); err != nil { // an abandoned call changes nothing from here on
		return dirError(err)
	}
	if err := os.Remove(path); err != nil {
		return dirError(err)
	}
	dir := filepath.Dir(path)
	for ; len(dir) > len(d.root) && os.Remove(dir) == nil; dir = filepath.Dir(dir) {
	}
	if err := syncDir(dir); err != nil {
		return transportError(err)
	}
	return nil
}
