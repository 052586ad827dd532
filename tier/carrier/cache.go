package carrier

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/tier"
)

// cache holds the chunks that were downloaded from the store, in memory and on disk.
//
// Most old records are read only once, so a chunk's first download stays in memory only. A chunk goes to disk if it is
// downloaded again, or if memory is full of chunks that have not been read yet. Each object has one sparse file there,
// with each chunk at its position in the object. Readers get spans of these files, just as they do for local segments.
// A written chunk never changes, and eviction removes whole files, least recently used first.
type cache struct {
	fs      env.FS
	dir     string
	maxSize int64

	mu     sync.Mutex
	files  map[string]*cachedObject
	bytes  int64          // total size of the chunks on disk
	recent []*memoryChunk // oldest first
	tick   uint64
	puts   uint64 // number of chunks downloaded

	reads   uint64
	reading map[*cachedObject]uint64 // objects being read, with the value of reads at their last read
}

// memoryChunk is a chunk that is cached in memory. cache.mu guards refs, consumed and evicted.
type memoryChunk struct {
	object   *cachedObject
	index    int
	buf      *[1 << 20]byte
	size     int
	put      uint64 // cache.puts when it was downloaded
	refs     int    // number of views that use it
	consumed bool   // a reader has received all of it
	evicted  bool   // removed from the cache
}

func (m *memoryChunk) data() []byte { return m.buf[:m.size] }

// free returns the buffer to the pool if the chunk is evicted and no view uses it. The caller holds cache.mu.
func (m *memoryChunk) free() {
	if m.evicted && m.refs == 0 {
		chunkBuffers.Put(m.buf)
	}
}

// maxFiles is the max number of cached objects. Each has an open file.
const maxFiles = 1000

const (
	// maxInMemory is the number of chunks in memory at which eviction starts. Only chunks that are in use or have not
	// been read yet can exceed it.
	maxInMemory = 4 * chunksAhead
	// maxWithUnread is the max number of chunks in memory, including the unread ones. Evicting an unread chunk would
	// mean downloading it twice, so further chunks go to disk.
	maxWithUnread = 2 * maxInMemory
	// abandonedAfter is the number of other downloads, or other reads, after which the cache assumes that a reader has
	// gone away.
	abandonedAfter = 1024
)

// cachedObject is the cache entry of one object.
type cachedObject struct {
	c    *cache
	name string // path of the file
	file env.File
	// Guarded by cache.mu.
	onDisk      []bool               // chunks on disk
	memory      map[int]*memoryChunk // chunks in memory
	seen        []bool               // chunks that have been in memory before
	wanted      [2]int               // range of chunks that readers need next
	downloading []bool               // chunks being downloaded
	refs        int
	used        uint64
	removed     bool
}

func newCache(files env.FS, dir string, maxSize int64) (*cache, error) {
	if err := files.RemoveAll(dir); err != nil {
		return nil, fmt.Errorf("clear the tiered storage cache: %w", err)
	}
	if err := files.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("create the tiered storage cache: %w", err)
	}
	return &cache{fs: files, dir: dir, maxSize: maxSize, files: map[string]*cachedObject{}, reading: map[*cachedObject]uint64{}}, nil
}

// open returns the entry of an object with that many chunks, and creates it if necessary. The caller releases it.
func (c *cache) open(object string, chunks int) (*cachedObject, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	obj := c.files[object]
	if obj == nil {
		name := filepath.Join(c.dir, strings.ReplaceAll(object, "/", "_"))
		if err := c.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) { // a reader may still have the old file open
			return nil, err
		}
		f, err := c.fs.Create(name)
		if err != nil {
			return nil, err
		}
		obj = &cachedObject{c: c, name: name, file: f, onDisk: make([]bool, chunks), seen: make([]bool, chunks), downloading: make([]bool, chunks), memory: map[int]*memoryChunk{}}
		c.files[object] = obj
		for len(c.files) > maxFiles && c.removeOldest(obj) {
		}
	}
	obj.refs++
	c.tick++
	obj.used = c.tick
	return obj, nil
}

func (obj *cachedObject) release() {
	obj.c.mu.Lock()
	defer obj.c.mu.Unlock()
	if obj.refs--; obj.refs == 0 && obj.removed {
		_ = obj.file.Close()
	}
}

// firstMissing returns the first chunk from i on that is not cached.
func (obj *cachedObject) firstMissing(i int) int {
	obj.c.mu.Lock()
	defer obj.c.mu.Unlock()
	for i < len(obj.onDisk) && obj.has(i) {
		i++
	}
	return i
}

// has reports whether a chunk is cached. The caller holds cache.mu.
func (obj *cachedObject) has(i int) bool { return obj.onDisk[i] || obj.memory[i] != nil }

// want sets the range of chunks to download. If it starts within the previous range, it keeps the remainder of that
// range; otherwise it replaces it. It reports whether the range has a chunk to claim.
func (obj *cachedObject) want(from, to int) bool {
	obj.c.mu.Lock()
	defer obj.c.mu.Unlock()
	if from >= obj.wanted[0] && from <= obj.wanted[1] {
		to = max(to, obj.wanted[1])
	}
	obj.wanted = [2]int{from, min(to, len(obj.onDisk))}
	return obj.firstUnclaimed() < obj.wanted[1]
}

// claimed reports whether a chunk is cached or being downloaded. The caller holds cache.mu.
func (obj *cachedObject) claimed(i int) bool { return obj.has(i) || obj.downloading[i] }

// firstUnclaimed returns the first wanted chunk that is not claimed, or the end of the range. The caller holds cache.mu.
func (obj *cachedObject) firstUnclaimed() int {
	i := obj.wanted[0]
	for i < obj.wanted[1] && obj.claimed(i) {
		i++
	}
	return i
}

// claim reserves the first run of at most maxSize wanted chunks that are neither cached nor being downloaded. If there
// is none, from equals to. The caller downloads the chunks and then calls unclaim.
func (obj *cachedObject) claim(maxSize int) (from, to int) {
	obj.c.mu.Lock()
	defer obj.c.mu.Unlock()
	from = obj.firstUnclaimed()
	for to = from; to < obj.wanted[1] && !obj.claimed(to) && to < from+maxSize; to++ {
		obj.downloading[to] = true
	}
	return from, to
}

// unclaim ends the reservation of chunks, whether or not their download succeeded.
func (obj *cachedObject) unclaim(from, to int) {
	obj.c.mu.Lock()
	defer obj.c.mu.Unlock()
	clear(obj.downloading[from:to])
}

// put stores a verified chunk in memory or on disk. It takes ownership of buf.
func (obj *cachedObject) put(i int, buf *[1 << 20]byte, size int) error {
	if obj.putInMemory(i, buf, size) {
		return nil
	}
	defer chunkBuffers.Put(buf)
	return obj.write(i, buf[:size])
}

// putInMemory stores a chunk in memory if this is its first download and there is space. It reports whether it did.
func (obj *cachedObject) putInMemory(i int, buf *[1 << 20]byte, size int) bool {
	c := obj.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.puts++; obj.removed || obj.seen[i] || !c.evictFromMemory() {
		return false
	}
	m := &memoryChunk{object: obj, index: i, buf: buf, size: size, put: c.puts}
	obj.seen[i], obj.memory[i], c.recent = true, m, append(c.recent, m)
	return true
}

// evictFromMemory evicts the oldest chunks that were read or abandoned, down to maxInMemory. It reports whether another
// chunk fits. The caller holds c.mu.
func (c *cache) evictFromMemory() bool {
	tooMany := len(c.recent) + 1 - maxInMemory
	c.recent = slices.DeleteFunc(c.recent, func(m *memoryChunk) bool {
		if tooMany <= 0 || !m.consumed && c.puts-m.put < abandonedAfter {
			return false
		}
		tooMany--
		delete(m.object.memory, m.index)
		m.evicted = true
		m.free()
		return true
	})
	return len(c.recent) < maxWithUnread
}

// recordRead records that a reader has consumed the chunks [first, next). It returns the number of chunks to prefetch
// for that reader. The number shrinks as readers are added, so that the prefetched chunks of all readers fit in memory.
func (obj *cachedObject) recordRead(first, next int) (ahead int) {
	c := obj.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := first; i < next; i++ {
		if m := obj.memory[i]; m != nil {
			m.consumed = true
		}
	}
	// Stop wanting the consumed chunks. Otherwise a late download would fetch them again after their eviction.
	if first <= obj.wanted[0] && obj.wanted[0] < next {
		obj.wanted[0] = min(next, obj.wanted[1])
	}
	if c.reads++; c.reads%(abandonedAfter/16) == 0 {
		maps.DeleteFunc(c.reading, func(_ *cachedObject, last uint64) bool { return c.reads-last > abandonedAfter })
	}
	c.reading[obj] = c.reads
	readers := len(c.reading)
	if next == len(obj.onDisk) {
		delete(c.reading, obj)
	}
	return min(max(maxWithUnread/readers, minAhead), chunksAhead)
}

// write stores a chunk on disk, and evicts other objects if the cache exceeds its max size.
func (obj *cachedObject) write(i int, data []byte) error {
	if _, err := obj.file.WriteVAt([][]byte{data}, int64(i)*tier.ChunkSize); err != nil {
		return err
	}
	c := obj.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if obj.removed || obj.onDisk[i] {
		return nil
	}
	obj.onDisk[i] = true
	for c.bytes += tier.ChunkSize; c.bytes > c.maxSize && c.removeOldest(obj); {
	}
	return nil
}

// removeOldest removes the least recently used object that is not in use, and reports whether there was one. The caller
// holds c.mu.
func (c *cache) removeOldest(except *cachedObject) bool {
	oldest := ""
	for object, obj := range c.files {
		if obj != except && obj.refs == 0 && (oldest == "" || obj.used < c.files[oldest].used) {
			oldest = object
		}
	}
	if oldest == "" {
		return false
	}
	c.remove(oldest)
	return true
}

// remove removes an object and its file. The file stays open until its last reader releases it. The caller holds c.mu.
func (c *cache) remove(object string) {
	obj := c.files[object]
	delete(c.files, object)
	obj.removed = true
	for _, have := range obj.onDisk {
		if have {
			c.bytes -= tier.ChunkSize
		}
	}
	c.bytes = max(c.bytes, 0)
	_ = c.fs.Remove(obj.name)
	if obj.refs == 0 {
		_ = obj.file.Close()
	}
}

func (c *cache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for object := range c.files {
		c.remove(object)
	}
}
