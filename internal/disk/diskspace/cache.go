package diskspace

import (
	"errors"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// cacheBackoff is how long caches stay off the disk after a failed write. They would otherwise take back the space that they have freed.
const cacheBackoff = time.Minute

// cacheTurnover is freed beyond the floor. A cache that has reached the floor could otherwise never replace its old files with new ones.
const cacheTurnover = 64 << 20

// Shrink removes at least so many bytes of a cache's files, or all of them, and returns the bytes. It may be called during any write to the
// directory, so the cache must hold no lock while it writes.
type Shrink func(bytes int64) (freed int64)

// caches are the disk caches in a directory.
type caches struct {
	failedAt atomic.Pointer[time.Time]

	mu  sync.Mutex // held while they shrink, so that a second failed write waits for that space
	all []Shrink
}

// AddCache registers a cache for the lifetime of the Dir.
func (d *Dir) AddCache(shrink Shrink) {
	d.caches.mu.Lock()
	defer d.caches.mu.Unlock()
	d.caches.all = append(d.caches.all, shrink)
}

// AdmitsCache reports whether a cache may write so many bytes now.
func (d *Dir) AdmitsCache(bytes int64) bool {
	if at := d.caches.failedAt.Load(); at != nil && d.env.Clock.Now().Sub(*at).Abs() < cacheBackoff {
		return false
	}
	s, err := d.Measure(d.path)
	return err != nil || s.Admits(Cache, bytes) // if the free space is unknown, the write decides
}

// WriteCache creates a cache's file and its directory, unless there is too little space, which is no error. It leaves no partial file.
// With writeBack, it calls File.WriteBack.
func (d *Dir) WriteCache(name string, data []byte, writeBack bool) (written bool, err error) {
	if !d.AdmitsCache(int64(len(data))) {
		return false, nil
	}
	err = writeFile(d.FS(Cache), name, data, writeBack)
	if err == nil {
		return true, nil
	}
	d.suspendCaches()
	_ = d.env.FS.Remove(name) // or else the next startup does
	if env.IsNoSpace(err) {
		return false, nil
	}
	return false, err
}

func writeFile(fs env.FS, name string, data []byte, writeBack bool) error {
	if err := fs.MkdirAll(filepath.Dir(name)); err != nil {
		return err
	}
	f, err := fs.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteVAt([][]byte{data}, 0)
	if err == nil && writeBack {
		err = f.WriteBack()
	}
	return errors.Join(err, f.Close())
}

func (d *Dir) suspendCaches() {
	now := d.env.Clock.Now()
	d.caches.failedAt.Store(&now)
}

// fitCaches shrinks the caches until the free space is above their floor.
func (d *Dir) fitCaches() {
	s, err := d.Measure(d.path)
	if d.OutOfSpace() {
		d.shrinkCaches(math.MaxInt64)
	} else if err == nil { // the engine reports the error
		d.shrinkCaches(s.Floor(Cache) + cacheTurnover - s.Free)
	}
}

func (d *Dir) shrinkCaches(bytes int64) {
	d.caches.mu.Lock()
	defer d.caches.mu.Unlock()
	freed := int64(0)
	for _, shrink := range d.caches.all {
		if freed < bytes {
			freed += shrink(bytes - freed)
		}
	}
	if freed > 0 {
		_ = d.env.FS.SyncDir(d.path) // as in ballast.remove
	}
}
