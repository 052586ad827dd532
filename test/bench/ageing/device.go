package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// queueSettings make a loop device count operations as a cloud volume does: at most 256 KiB each, and no cache to flush.
var queueSettings = map[string]string{"max_sectors_kb": "256", "read_ahead_kb": "128", "write_cache": "write through"}

const sectorBytes = 512

// device is a new file system on a loop device.
type device struct {
	mountPoint string
	sysfs      string
	original   map[string][]byte // the queue's settings, which outlast the loop device's use
	evicted    map[string]bool
}

func output(args ...string) (string, error) {
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", args[0], err, bytes.TrimSpace(out))
	}
	return string(bytes.TrimSpace(out)), nil
}

func newDevice(dir, fileSystem string, capacity int64) (*device, error) {
	image := filepath.Join(dir, "image")
	mountPoint := filepath.Join(dir, "mount")
	err := errors.Join(os.Mkdir(mountPoint, 0o755), os.WriteFile(image, nil, 0o600), os.Truncate(image, capacity))
	if err != nil {
		return nil, err
	}
	mkfs := []string{"mkfs." + fileSystem, "-q"}
	if fileSystem == "ext4" {
		mkfs = append(mkfs, "-b", "4096", "-m", "0", "-O", "has_journal", "-E", "lazy_itable_init=0,lazy_journal_init=0")
	}
	if _, err := output(append(mkfs, image)...); err != nil {
		return nil, err
	}
	if _, err := output("mount", "-o", "loop", image, mountPoint); err != nil {
		return nil, err
	}
	return openDevice(mountPoint)
}

// openDevice takes over a mounted loop device.
func openDevice(mountPoint string) (*device, error) {
	d := &device{mountPoint: mountPoint, original: map[string][]byte{}, evicted: map[string]bool{}}
	err := d.configure()
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func (d *device) configure() error {
	source, err := output("findmnt", "--noheadings", "--output=SOURCE", d.mountPoint)
	if err != nil {
		return err
	}
	d.sysfs = filepath.Join("/sys/block", filepath.Base(source))
	for name, value := range queueSettings {
		path := filepath.Join(d.sysfs, "queue", name)
		old, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		d.original[path] = old
		if err := os.WriteFile(path, []byte(value), 0); err != nil {
			return err
		}
	}
	return nil
}

func (d *device) close() (err error) {
	for path, value := range d.original {
		err = errors.Join(err, os.WriteFile(path, value, 0))
	}
	_, unmountErr := output("umount", "--lazy", d.mountPoint)
	return errors.Join(err, unmountErr)
}

// traffic is what a device has completed.
type traffic struct{ reads, writes, readBytes, writtenBytes int64 }

func (t traffic) minus(o traffic) traffic {
	return traffic{t.reads - o.reads, t.writes - o.writes, t.readBytes - o.readBytes, t.writtenBytes - o.writtenBytes}
}

// during returns the traffic while work runs.
func (d *device) during(work func() error) (traffic, error) {
	before, err := d.traffic()
	if err != nil {
		return traffic{}, err
	}
	workErr := work()
	after, err := d.traffic()
	return after.minus(before), errors.Join(workErr, err)
}

func (d *device) traffic() (t traffic, err error) {
	text, err := os.ReadFile(filepath.Join(d.sysfs, "stat"))
	if err != nil {
		return t, err
	}
	var other int64
	_, err = fmt.Sscan(string(text), &t.reads, &other, &t.readBytes, &other, &t.writes, &other, &t.writtenBytes)
	t.readBytes *= sectorBytes
	t.writtenBytes *= sectorBytes
	return t, err
}

// journalWritesPerSync measures the writes, other than that of the data, which a sync takes while a preallocated file grows.
func (d *device) journalWritesPerSync() (float64, error) {
	const syncs = 200
	f, err := env.NewOSFS().Create(filepath.Join(d.mountPoint, "probe"))
	if err != nil {
		return 0, err
	}
	err = errors.Join(f.Preallocate(0, syncs*env.BlockSize), f.SyncData())
	before, beforeErr := d.traffic()
	for i := range int64(syncs) {
		_, writeErr := f.WriteVAt([][]byte{make([]byte, env.BlockSize)}, i*env.BlockSize)
		err = errors.Join(err, writeErr, f.SyncData())
	}
	after, afterErr := d.traffic()
	return float64(after.writes-before.writes)/syncs - 1, errors.Join(err, beforeErr, afterErr, f.Close(), os.Remove(f.Name()))
}

func (d *device) free() (int64, error) {
	free, _, err := env.NewOSFS().Usage(d.mountPoint)
	return int64(free), err
}

// flush writes the dirty pages, and drops each file from the page cache when it has become old. A real disk is far larger than the memory,
// so records reach it before they expire, and have left the cache when they are copied.
func (d *device) flush(modifiedBefore time.Time) error {
	err := d.sync()
	if err != nil {
		return err
	}
	return d.eachFile(func(path string) error {
		if d.evicted[path] {
			return nil
		}
		return d.evict(path, modifiedBefore)
	})
}

func (d *device) sync() error {
	_, err := output("sync", "--file-system", d.mountPoint)
	return err
}

// evictAll drops all files from the page cache.
func (d *device) evictAll() error {
	clear(d.evicted)
	return d.flush(time.Now())
}

// spaceByExtension returns the allocated bytes of the files.
func (d *device) spaceByExtension() (map[string]int64, error) {
	space := map[string]int64{}
	return space, d.eachFile(func(path string) error {
		var stat syscall.Stat_t
		err := syscall.Stat(path, &stat)
		space[filepath.Ext(path)] += stat.Blocks * sectorBytes
		return err
	})
}

// eachFile skips files that the broker removes meanwhile.
func (d *device) eachFile(visit func(path string) error) error {
	return filepath.WalkDir(d.mountPoint, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func (d *device) evict(path string, modifiedBefore time.Time) error {
	info, err := os.Stat(path)
	if err != nil || info.ModTime().After(modifiedBefore) {
		return err
	}
	f, err := env.NewOSFS().Open(path)
	if err != nil {
		return err
	}
	d.evicted[path] = true
	return errors.Join(f.DropCache(), f.Close())
}
