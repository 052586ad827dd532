package remotelog

import (
	"cmp"
	"container/list"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore/tier"
)

// cache holds the chunks that were downloaded from the store, in memory and on disk. Its purpose is that a replay downloads each byte once,
// however many partitions it reads. It therefore tracks which bytes are unread:
//
//   - Read-ahead stops while unread bytes fill half of the cache. The other half is for the chunks that readers wait for.
//   - Bytes that were read are evicted first (cache_evict.go). A read usually ends inside a chunk, and a chunk for each of a thousand
//     partitions may exceed the cache. So such a chunk is trimmed to its unread end.
//
// Most old records are read only once, so a chunk's first download stays in memory. A chunk goes to disk if it is downloaded again, or if
// memory is full of unread bytes. There it has a file of its own, which never changes, so readers get spans of it as of local segments.
// While the disk rejects new files, the cache works as a smaller one in memory.
type cache struct {
	fs    env.FS
	space *diskspace.Dir
	clock env.Clock
	dir   string
	// corrupt is called when a file has other bytes than were written.
	corrupt func(chunkOrigin, error)

	mu           sync.Mutex
	memory, disk medium
	memoryOnly   bool // the disk has rejected the last new chunk
	chunks       map[chunkKey]*chunk
	claimed      map[chunkKey]int64 // the sizes of the chunks that are being downloaded
	seen         map[chunkKey]bool  // chunks that have been in memory
	unread       int64              // bytes, including the claimed ones
	unreadIn     map[string]int64   // the same by object, without zeros
	expiredAt    time.Time          // of the last call of expire
	shortages    int                // the number of seconds in which unread bytes have limited read-ahead
	shortageAt   time.Time          // the last of them
	files        uint64             // the number of the last file
	openFiles    int
}

// medium is the memory or the disk of a cache.
type medium struct {
	maxSize int64
	size    int64
	chunks  list.List // least recently used first
}

type chunkKey struct {
	object string
	index  int
}

// chunk is a cached chunk, or the end of one.
type chunk struct {
	chunkKey
	origin   chunkOrigin
	from, to int64          // positions in the object
	data     []byte         // nil on disk
	buf      *[1 << 20]byte // holds data, if that is from chunkBuffers
	name     string         // of the file; empty in memory
	sums     []uint32       // of the file's blocks; see verify
	medium   *medium

	// Guarded by cache.mu.
	element    *list.Element // in medium.chunks; nil after the eviction
	charge     int64         // its part of medium.size
	readTo     int64         // the last reader does not need the bytes below
	usedAt     time.Time
	shortages  int  // cache.shortages at that time
	inLastRead bool // no later read of the object has shown that its bytes were delivered
	refs       int
	file       env.File // open only while refs is positive
	trimming   bool
}

const (
	defaultChunkMemoryBytes = 128 << 20
	// maxChunks limits the entries of a medium, and of cache.seen.
	maxChunks = 1 << 15
	// maxClaimsAhead limits the queue of downloads behind which a reader may have to wait.
	maxClaimsAhead = 4 * chunksAhead
	// repeatWithin covers the usual fetch.max.wait.ms, during which a fetch below its min.bytes discards and repeats its reads.
	repeatWithin   = time.Second
	expiryInterval = 5 * time.Second
	// abandonedAfter is the time without a read after which a chunk counts as read.
	abandonedAfter = 10 * time.Minute
	// maxShortages shortens that while other readers lack space. Each fetch uses the chunks of all its partitions, even if its response
	// is full, so a slow consumer does not expire its own.
	maxShortages = 30
)

func newCache(o *Options) (*cache, error) {
	if err := o.Env.FS.RemoveAll(o.Dir); err != nil {
		return nil, fmt.Errorf("clear the tiered storage cache: %w", err)
	}
	space := cmp.Or(o.Space, diskspace.NewDir(o.Env, o.Dir, 0))
	if err := space.FS(diskspace.Cache).MkdirAll(o.Dir); err != nil && !env.IsNoSpace(err) { // each write tries again
		return nil, fmt.Errorf("create the tiered storage cache: %w", err)
	}
	c := &cache{
		fs: o.Env.FS, space: space, clock: o.Env.Clock, dir: o.Dir, corrupt: o.reportCorruptCache,
		memory: medium{maxSize: cmp.Or(o.ChunkMemoryBytes, defaultChunkMemoryBytes)}, disk: medium{maxSize: o.CacheBytes},
		chunks: map[chunkKey]*chunk{}, claimed: map[chunkKey]int64{}, seen: map[chunkKey]bool{}, unreadIn: map[string]int64{},
	}
	space.AddCache(c.shrink)
	return c, nil
}

// claimNeeded reserves the download of the chunk with a position, unless that is cached or being downloaded. end is where the object's
// batches end. With ahead, it is subject to the limits of read-ahead. It returns the range of chunks for which the caller must call unclaim.
func (c *cache) claimNeeded(object string, position, end int64, ahead bool) (from, to int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := chunkKey{object, int(position / tier.ChunkSize)}
	if have := c.chunks[key]; have != nil && have.from <= position || c.claimed[key] > 0 || ahead && !c.hasSpaceAhead() {
		return 0, 0
	}
	c.claim(key, end)
	return key.index, key.index + 1
}

// claimAhead is claimNeeded for the first run of missing chunks in [first, limit), as far as there is space. The run must begin below due,
// so that requests are large.
func (c *cache) claimAhead(object string, first, due, limit int, end int64) (from, to int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	missing := func(i int) bool {
		key := chunkKey{object, i}
		return int64(i)*tier.ChunkSize < end && c.chunks[key] == nil && c.claimed[key] == 0
	}
	for from = first; from < due && !missing(from); {
		from++
	}
	for to = from; from < due && to < min(limit, from+chunksPerRequest) && missing(to) && c.hasSpaceAhead(); to++ {
		c.claim(chunkKey{object, to}, end)
	}
	return from, to
}

// hasSpaceAhead reports whether another chunk may be read ahead. Like the following methods, it requires mu.
func (c *cache) hasSpaceAhead() bool {
	c.expire()
	if c.unread+tier.ChunkSize > c.maxUnread() {
		c.noteShortage()
		return false
	}
	return len(c.claimed) < maxClaimsAhead
}

func (c *cache) maxUnread() int64 {
	if c.memoryOnly {
		return c.memory.maxSize / 2
	}
	return c.memory.maxSize/2 + c.disk.maxSize/2
}

func (c *cache) noteShortage() {
	if now := c.clock.Now(); now.Sub(c.shortageAt) >= time.Second {
		c.shortageAt = now
		c.shortages++
	}
}

func (c *cache) claim(key chunkKey, end int64) {
	c.claimed[key] = min(tier.ChunkSize, end-int64(key.index)*tier.ChunkSize)
	c.addUnread(key.object, c.claimed[key])
}

func (c *cache) endClaim(key chunkKey) {
	c.addUnread(key.object, -c.claimed[key])
	delete(c.claimed, key)
}

func (c *cache) addUnread(object string, bytes int64) {
	c.unread += bytes
	c.unreadIn[object] += bytes
	if c.unreadIn[object] == 0 {
		delete(c.unreadIn, object)
	}
}

// setReadTo records that a chunk is unread from a position on, which may be outside of it.
func (c *cache) setReadTo(k *chunk, position int64) {
	if k.element != nil {
		position = min(max(position, k.from), k.to)
		c.addUnread(k.object, k.readTo-position)
		k.readTo = position
	}
}

// expire gives up the chunks of readers that have gone away.
func (c *cache) expire() {
	now := c.clock.Now()
	if now.Sub(c.expiredAt) < expiryInterval {
		return
	}
	c.expiredAt = now
	for _, k := range c.chunks {
		if now.Sub(k.usedAt) >= abandonedAfter || c.shortages-k.shortages >= maxShortages {
			c.setReadTo(k, k.to)
		}
	}
}

// unclaim ends the reservation of chunks, whether or not their download succeeded.
func (c *cache) unclaim(object string, from, to int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := from; i < to; i++ {
		c.endClaim(chunkKey{object, i})
	}
}

// window returns the number of chunks that a reader should have, including its current one. It shrinks as readers are added, so that
// their chunks fit in memory, or at least in the cache.
func (c *cache) window() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	perReader := int64(max(len(c.unreadIn), 1)) * tier.ChunkSize
	window := int(min(max(c.memory.maxSize/perReader, minAhead), chunksAhead, c.maxUnread()/perReader))
	if window < minAhead {
		c.noteShortage()
	}
	return window
}

func (c *cache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.chunks {
		c.evict(k)
	}
}
