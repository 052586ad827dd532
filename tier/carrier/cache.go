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

// cache keeps what was read from the store. A chunk that comes for the first time stays in memory for a while, as most old records are read once. One that
// comes again, or while the memory is full of chunks that wait for their readers, is written to the disk: each object has a file of its length there, in
// which only those chunks are written. Readers get parts of these files, as they get parts of the log's own. What is written never changes; a file
// that nobody has used for long is removed as a whole.
type cache struct {
	fs      env.FS
	dir     string
	maxSize int64

	mu     sync.Mutex
	files  map[string]*kept
	bytes  int64       // of all chunks on the disk
	recent []*inMemory // the oldest first
	tick   uint64
	puts   uint64 // chunks that have come

	reads   uint64
	reading map[*kept]uint64 // objects in the middle of which somebody reads, with the number of the last read
}

// inMemory is a chunk that is in memory. cache.mu guards refs, passed and forgotten.
type inMemory struct {
	k         *kept
	i         int
	buf       *[1 << 20]byte
	size      int
	put       uint64 // cache.puts when it came
	refs      int    // views that have it
	passed    bool   // a reader has got all of it
	forgotten bool   // by the cache
}

func (m *inMemory) data() []byte { return m.buf[:m.size] }

// free gives the memory back when nobody has it any more. cache.mu is held.
func (m *inMemory) free() {
	if m.forgotten && m.refs == 0 {
		chunkBuffers.Put(m.buf)
	}
}

// maxFiles is for how many objects there are files. Each is open.
const maxFiles = 1000

const (
	// maxInMemory is how many chunks are in memory, but for those that a reader has or has not got yet.
	maxInMemory = 4 * chunksAhead
	// maxWaiting is how many there may be with those that nobody has got yet. To drop one of them would mean to fetch it twice.
	maxWaiting = 2 * maxInMemory
	// givenUpAfter is after how many other chunks, or reads, a reader is taken to be gone.
	givenUpAfter = 1024
)

// kept is the file of one object.
type kept struct {
	c    *cache
	name string // its path
	file env.File
	// Guarded by cache.mu.
	have    []bool            // chunks on the disk
	memory  map[int]*inMemory // chunks in memory
	seen    []bool            // chunks that were in memory once
	wanted  [2]int            // from which chunk to which somebody reads
	coming  []bool            // chunks that are on their way
	refs    int
	used    uint64
	removed bool
}

func newCache(files env.FS, dir string, maxSize int64) (*cache, error) {
	if err := files.RemoveAll(dir); err != nil {
		return nil, fmt.Errorf("clear the tiered storage cache: %w", err)
	}
	if err := files.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("create the tiered storage cache: %w", err)
	}
	return &cache{fs: files, dir: dir, maxSize: maxSize, files: map[string]*kept{}, reading: map[*kept]uint64{}}, nil
}

// open returns the file of an object with that many chunks. The caller releases it.
func (c *cache) open(object string, chunks int) (*kept, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.files[object]
	if k == nil {
		name := filepath.Join(c.dir, strings.ReplaceAll(object, "/", "_"))
		if err := c.fs.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) { // a reader may still have it
			return nil, err
		}
		f, err := c.fs.Create(name)
		if err != nil {
			return nil, err
		}
		k = &kept{c: c, name: name, file: f, have: make([]bool, chunks), seen: make([]bool, chunks), coming: make([]bool, chunks), memory: map[int]*inMemory{}}
		c.files[object] = k
		for len(c.files) > maxFiles && c.removeOldest(k) {
		}
	}
	k.refs++
	c.tick++
	k.used = c.tick
	return k, nil
}

func (k *kept) release() {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	if k.refs--; k.refs == 0 && k.removed {
		_ = k.file.Close()
	}
}

// until returns the first chunk from i on that is not there.
func (k *kept) until(i int) int {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	for i < len(k.have) && k.has(i) {
		i++
	}
	return i
}

// has tells whether a chunk is there. cache.mu is held.
func (k *kept) has(i int) bool { return k.have[i] || k.memory[i] != nil }

// want says that chunks are wanted. Those that were wanted before and lie elsewhere are not any more.
func (k *kept) want(from, to int) {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	if from >= k.wanted[0] && from <= k.wanted[1] {
		to = max(to, k.wanted[1])
	}
	k.wanted = [2]int{from, min(to, len(k.have))}
}

// claim returns the first chunks that are wanted, not there and not on their way, so many at most. from is to if there is none. The caller fetches them, and
// then calls came.
func (k *kept) claim(maxSize int) (from, to int) {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	here := func(i int) bool { return k.has(i) || k.coming[i] }
	for from = k.wanted[0]; from < k.wanted[1] && here(from); {
		from++
	}
	for to = from; to < k.wanted[1] && !here(to) && to < from+maxSize; to++ {
		k.coming[to] = true
	}
	return from, to
}

// came says that chunks are there, or could not be fetched.
func (k *kept) came(from, to int) {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	clear(k.coming[from:to])
}

// put takes in a chunk, which was checked, and makes room for it. The buffer is the cache's after that.
func (k *kept) put(i int, buf *[1 << 20]byte, size int) error {
	if k.remember(i, buf, size) {
		return nil
	}
	defer chunkBuffers.Put(buf)
	return k.write(i, buf[:size])
}

// remember keeps a chunk in memory, if it comes for the first time and there is room.
func (k *kept) remember(i int, buf *[1 << 20]byte, size int) bool {
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.puts++; k.removed || k.seen[i] || !c.makeRoomInMemory() {
		return false
	}
	m := &inMemory{k: k, i: i, buf: buf, size: size, put: c.puts}
	k.seen[i], k.memory[i], c.recent = true, m, append(c.recent, m)
	return true
}

// makeRoomInMemory drops the oldest chunks that nobody waits for, and tells whether another one fits. c.mu is held.
func (c *cache) makeRoomInMemory() bool {
	tooMany := len(c.recent) + 1 - maxInMemory
	c.recent = slices.DeleteFunc(c.recent, func(m *inMemory) bool {
		if tooMany <= 0 || !m.passed && c.puts-m.put < givenUpAfter {
			return false
		}
		tooMany--
		delete(m.k.memory, m.i)
		m.forgotten = true
		m.free()
		return true
	})
	return len(c.recent) < maxWaiting
}

// noteRead is told that a reader has got the chunks from first on, up to but not including next. It returns how many chunks to fetch ahead for
// him: fewer if there are many readers, so that memory has room for the chunks of all.
func (k *kept) noteRead(first, next int) (ahead int) {
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := first; i < next; i++ {
		if m := k.memory[i]; m != nil {
			m.passed = true
		}
	}
	if first <= k.wanted[0] && k.wanted[0] < next { // else a fetch that is late would bring them again, once memory has dropped them
		k.wanted[0] = min(next, k.wanted[1])
	}
	if c.reads++; c.reads%(givenUpAfter/16) == 0 {
		maps.DeleteFunc(c.reading, func(_ *kept, last uint64) bool { return c.reads-last > givenUpAfter })
	}
	c.reading[k] = c.reads
	readers := len(c.reading)
	if next == len(k.have) {
		delete(c.reading, k)
	}
	return min(max(maxWaiting/readers, minAhead), chunksAhead)
}

// write writes a chunk to the disk.
func (k *kept) write(i int, data []byte) error {
	if _, err := k.file.WriteVAt([][]byte{data}, int64(i)*tier.ChunkSize); err != nil {
		return err
	}
	c := k.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if k.removed || k.have[i] {
		return nil
	}
	k.have[i] = true
	for c.bytes += tier.ChunkSize; c.bytes > c.maxSize && c.removeOldest(k); {
	}
	return nil
}

// removeOldest removes the file that was used least recently, but not one in use. c.mu is held.
func (c *cache) removeOldest(but *kept) bool {
	oldest := ""
	for object, k := range c.files {
		if k != but && k.refs == 0 && (oldest == "" || k.used < c.files[oldest].used) {
			oldest = object
		}
	}
	if oldest == "" {
		return false
	}
	c.remove(oldest)
	return true
}

// remove removes an object's file. Its readers can go on. c.mu is held.
func (c *cache) remove(object string) {
	k := c.files[object]
	delete(c.files, object)
	k.removed = true
	for _, have := range k.have {
		if have {
			c.bytes -= tier.ChunkSize
		}
	}
	c.bytes = max(c.bytes, 0)
	_ = c.fs.Remove(k.name)
	if k.refs == 0 {
		_ = k.file.Close()
	}
}

func (c *cache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for object := range c.files {
		c.remove(object)
	}
}
