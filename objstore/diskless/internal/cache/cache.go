// Package cache keeps immutable objects in memory and on disk, and evicts the oldest first.
//
// It starts to use the disk when half of its memory is full. It never syncs, verifies or waits for a write: an object
// that is evicted before it was written, or whose file is unreadable, is simply missing. Package diskless drives it, and
// verifies what it reads.
package cache

import (
	"container/list"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	entryBytes = 512 // estimated memory of an entry without its data
	blockBytes = 4096
	maxFiles   = 100_000
)

// Options configure a Cache. All are required.
type Options struct {
	FS                     env.FS
	Space                  *diskspace.Dir
	Dir                    string
	MemoryBytes, DiskBytes int64
	Go                     func(func())
	Failed                 func(error)
	// An object is removed within MaxAge, but not before half of that. Without a MaxAge, Clock is not needed.
	MaxAge time.Duration
	Clock  env.Clock
}

// Cache is safe for concurrent use.
type Cache[K comparable] struct {
	o Options

	mu                      sync.Mutex
	entries                 map[K]*entry[K]
	memory, unwritten, disk list.List // of entries, oldest first
	memoryBytes, diskBytes  int64
	files                   uint64   // ever created
	obsolete                []string // files to remove
	working                 bool
	expiry                  env.Timer // nil while the cache is empty
	closed                  bool
}

type entry[K comparable] struct {
	key                     K
	old                     bool   // it has seen a call of expire
	data                    []byte // nil if it is only on disk
	file                    string
	fileBytes               int64
	memory, unwritten, disk *list.Element
}

// New returns an empty cache.
func New[K comparable](o Options) *Cache[K] {
	c := &Cache[K]{o: o, entries: map[K]*entry[K]{}}
	o.Space.AddCache(c.shrink)
	return c
}

// shrink implements diskspace.Shrink.
func (c *Cache[K]) shrink(bytes int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.diskBytes
	c.shrinkDisk(before - bytes)
	freed := before - c.diskBytes
	c.removeObsolete()
	return freed
}

// Put adds an object, which must not change afterwards. Without toDisk it is kept only in memory.
func (c *Cache[K]) Put(key K, data []byte, toDisk bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[key] != nil {
		return
	}
	e := &entry[K]{key: key, data: data}
	c.entries[key] = e
	e.memory = c.memory.PushBack(e)
	c.memoryBytes += int64(cap(data) + entryBytes)
	if toDisk && int64(len(data)) < c.o.DiskBytes {
		e.unwritten = c.unwritten.PushBack(e)
	}
	for c.memoryBytes > c.o.MemoryBytes && c.memory.Len() > 1 {
		c.dropMemory(c.memory.Front().Value.(*entry[K]))
	}
	if c.expiry == nil && c.o.MaxAge > 0 && !c.closed {
		c.expiry = c.o.Clock.AfterFunc(c.o.MaxAge/2, c.expire)
	}
	c.startWork()
}

// expire removes the objects that were there at its last call.
func (c *Cache[K]) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.entries {
		if e.old {
			c.dropMemory(e)
			c.dropFile(e)
		}
		e.old = true
	}
	c.expiry = nil
	if len(c.entries) > 0 && !c.closed {
		c.expiry = c.o.Clock.AfterFunc(c.o.MaxAge/2, c.expire)
	}
	c.startWork()
}

// Close ends the expiry of objects.
func (c *Cache[K]) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if c.expiry != nil {
		c.expiry.Stop()
	}
}

// Has reports whether an object is cached.
func (c *Cache[K]) Has(key K) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[key] != nil
}

// Keys returns the keys of all cached objects.
func (c *Cache[K]) Keys() []K {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.entries))
}

// Read fills p from a position in an object, and returns false if the object is not cached. The range must exist.
func (c *Cache[K]) Read(key K, position int, p []byte) bool {
	c.mu.Lock()
	e := c.entries[key]
	if e == nil {
		c.mu.Unlock()
		return false
	}
	data, file := e.data, e.file
	c.mu.Unlock()
	if data != nil {
		copy(p, data[position:])
		return true
	}
	f, err := c.o.FS.Open(file)
	if err == nil {
		_, err = f.ReadAt(p, int64(position))
		err = errors.Join(err, f.Close())
	}
	c.report(err)
	if err != nil && !env.IsNoDescriptor(err) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dropFile(e)
		c.startWork()
	}
	return err == nil
}

// DeleteFunc removes the objects whose keys match.
func (c *Cache[K]) DeleteFunc(match func(K) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, e := range c.entries {
		if match(key) {
			c.dropMemory(e)
			c.dropFile(e)
		}
	}
	c.startWork()
}

// Size returns the bytes in memory and on disk.
func (c *Cache[K]) Size() (memory, disk int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.memoryBytes, c.diskBytes
}

// report ignores missing files, because a read may race with an eviction.
func (c *Cache[K]) report(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.o.Failed(err)
	}
}

// unlink removes an element from its list, and returns false if there is none.
func unlink(l *list.List, e **list.Element) bool {
	if *e == nil {
		return false
	}
	l.Remove(*e)
	*e = nil
	return true
}

// dropMemory, and the following methods up to startWork, are called with mu held.
func (c *Cache[K]) dropMemory(e *entry[K]) {
	if !unlink(&c.memory, &e.memory) {
		return
	}
	unlink(&c.unwritten, &e.unwritten)
	c.memoryBytes -= int64(cap(e.data) + entryBytes)
	e.data = nil
	if e.disk == nil {
		delete(c.entries, e.key)
	}
}

func (c *Cache[K]) dropFile(e *entry[K]) {
	if !unlink(&c.disk, &e.disk) {
		return
	}
	c.diskBytes -= e.fileBytes
	c.obsolete = append(c.obsolete, e.file)
	if e.memory == nil {
		delete(c.entries, e.key)
	}
}

func (c *Cache[K]) shrinkDisk(to int64) {
	for c.disk.Len() > 0 && (c.diskBytes > to || c.disk.Len() > maxFiles) {
		c.dropFile(c.disk.Front().Value.(*entry[K]))
	}
}

func (c *Cache[K]) hasWork() bool {
	return len(c.obsolete) > 0 || c.unwritten.Len() > 0 && c.memoryBytes > c.o.MemoryBytes/2
}

func (c *Cache[K]) startWork() {
	if !c.working && c.hasWork() {
		c.working = true
		c.o.Go(c.work)
	}
}

// work is the only goroutine that writes files.
func (c *Cache[K]) work() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.hasWork() {
		if len(c.obsolete) == 0 {
			c.writeOldest()
		}
		c.removeObsolete()
	}
	c.working = false
}

// removeObsolete releases mu while it removes the files.
func (c *Cache[K]) removeObsolete() {
	obsolete := c.obsolete
	c.obsolete = nil
	c.mu.Unlock()
	defer c.mu.Lock()
	for _, file := range obsolete {
		c.report(c.o.FS.Remove(file))
	}
}

// writeOldest releases mu while it writes.
func (c *Cache[K]) writeOldest() {
	e := c.unwritten.Front().Value.(*entry[K])
	unlink(&c.unwritten, &e.unwritten)
	c.files++
	file := filepath.Join(c.o.Dir, strconv.FormatUint(c.files, 10))
	data := e.data
	c.mu.Unlock()
	written, err := c.o.Space.WriteCache(file, data, true) // a later burst of dirty pages would delay the syncs of the logs
	c.report(err)
	c.mu.Lock()
	if !written {
		return
	}
	if e.memory == nil {
		c.obsolete = append(c.obsolete, file)
		return
	}
	e.file = file
	e.fileBytes = int64(len(data) + blockBytes)
	e.disk = c.disk.PushBack(e)
	c.diskBytes += e.fileBytes
	c.shrinkDisk(c.o.DiskBytes)
}
