package remotelog

import (
	"bytes"
	"path/filepath"
	"strconv"

	"github.com/streambus/streambus/objstore/tier"
)

// put stores a verified chunk in memory or on disk. It takes ownership of buf. A read of the chunk's first batch needs the object from
// scanFrom on. If the disk fails, put stores the chunk in memory, and returns the error only to have it reported.
func (c *cache) put(key chunkKey, origin chunkOrigin, buf *[1 << 20]byte, size int, scanFrom int64) (err error) {
	k := &chunk{chunkKey: key, origin: origin, from: int64(key.index) * tier.ChunkSize, medium: &c.memory}
	k.to = k.from + int64(size)
	admitted := c.space.AdmitsCache(int64(size))
	if admitted {
		c.trimAll(c.reserve(k))
	}
	if k.medium == &c.disk {
		admitted, err = c.write(k, buf[:size])
	}
	if !admitted {
		c.trimAll(c.reserveMemory(k, scanFrom))
	}
	switch {
	case k.medium == &c.disk:
	case size < len(buf):
		k.data = bytes.Clone(buf[:size])
	default:
		k.data = buf[:]
		k.buf = buf
	}
	if k.buf == nil {
		chunkBuffers.Put(buf)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endClaim(key)
	k.usedAt = c.clock.Now()
	k.shortages = c.shortages
	c.insert(k)
	return err
}

// trimmed is a chunk that is to be replaced with its bytes from a position on. It holds a reference.
type trimmed struct {
	old  *chunk
	from int64
}

// reserve chooses the medium of a new chunk, and makes space there. That is complete when the caller has trimmed the returned chunks.
func (c *cache) reserve(k *chunk) (partial []trimmed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire()
	c.memoryOnly = false
	if !c.seen[k.chunkKey] {
		k.medium = &c.memory
		k.setCharge(k.to - k.from)
		partial = c.evictRead(&c.memory)
		if !c.memory.overfull() {
			if len(c.seen) == maxChunks {
				clear(c.seen)
			}
			c.seen[k.chunkKey] = true
			return partial
		}
		k.setCharge(0)
	}
	k.medium = &c.disk
	k.setCharge(k.to - k.from)
	partial = append(partial, c.evictRead(&c.disk)...)
	c.evictUnread(&c.disk, func(old *chunk) bool { return old.object == k.object }) // one batch may span several chunks
	return partial
}

// reserveMemory is reserve for a chunk that the disk has rejected. Only the chunks of one batch's scan may exceed the memory limit.
func (c *cache) reserveMemory(k *chunk, scanFrom int64) []trimmed {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire()
	c.memoryOnly = true
	k.setCharge(0)
	k.medium = &c.memory
	k.setCharge(k.to - k.from)
	partial := c.evictRead(&c.memory)
	c.evictUnread(&c.memory, func(old *chunk) bool { return old.object == k.object && old.to > scanFrom && old.index < k.index })
	return partial
}

// evictUnread follows evictRead, for readers that need more than the medium holds. It requires mu.
func (c *cache) evictUnread(m *medium, keep func(*chunk) bool) {
	for e := m.chunks.Front(); e != nil && m.overfull(); {
		oldest := e.Value.(*chunk)
		e = e.Next()
		if !keep(oldest) {
			c.evict(oldest)
		}
	}
}

// shrink implements diskspace.Shrink. It lets readers run between two files.
func (c *cache) shrink(bytes int64) (freed int64) {
	for more := true; more && freed < bytes; {
		c.mu.Lock()
		more = c.disk.chunks.Len() > 0
		if more {
			oldest := c.disk.chunks.Front().Value.(*chunk)
			freed += oldest.to - oldest.from
			c.evict(oldest)
		}
		c.mu.Unlock()
	}
	return freed
}

func (m *medium) overfull() bool { return m.size > m.maxSize }

// setCharge sets the bytes that a chunk takes of its medium. Like evictRead, insert, evict and unref, it requires cache.mu.
func (k *chunk) setCharge(bytes int64) {
	if bytes > 0 {
		bytes = max(bytes, min(k.medium.maxSize/maxChunks, tier.ChunkSize), 4<<10)
	}
	k.medium.size += bytes - k.charge
	k.charge = bytes
}

// evictRead frees bytes that were read, least recently used first, until the medium is within its limit.
func (c *cache) evictRead(m *medium) (partial []trimmed) {
	now := c.clock.Now()
	diskIsLarger := !c.memoryOnly && c.disk.maxSize > m.maxSize
	for e := m.chunks.Front(); e != nil && m.overfull(); {
		k := e.Value.(*chunk)
		e = e.Next()
		switch {
		case diskIsLarger && k.inLastRead && now.Sub(k.usedAt) < repeatWithin: // the new chunk goes there instead
		case k.readTo == k.to:
			c.evict(k)
		case !k.trimming && k.readTo-k.from >= k.charge/4: // less is not worth a copy
			k.trimming = true
			k.refs++
			k.setCharge(k.to - k.readTo)
			partial = append(partial, trimmed{k, k.readTo})
		}
	}
	return partial
}

func (c *cache) trimAll(partial []trimmed) {
	for _, t := range partial {
		c.trim(t)
	}
}

// trim replaces a chunk with its end. If the disk fails or is short of space, the chunk is only evicted.
func (c *cache) trim(t trimmed) {
	k := &chunk{chunkKey: t.old.chunkKey, origin: t.old.origin, from: t.from, to: t.old.to, medium: t.old.medium}
	data := make([]byte, k.to-k.from)
	copied := c.readChunk(t.old, data, k.from) == nil
	if k.medium == &c.memory {
		k.data = data
	} else if copied {
		copied, _ = c.write(k, data) // put reports a lasting failure
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.unref(t.old)
	switch readTo := t.old.readTo; {
	case t.old.element == nil:
		c.freeIfUnused(k)
	case !copied:
		c.evict(t.old)
	default:
		k.setCharge(k.to - k.from)
		k.usedAt = t.old.usedAt
		k.shortages = t.old.shortages
		c.insert(k)
		c.setReadTo(k, readTo)
	}
}

// write creates the file of a new chunk.
func (c *cache) write(k *chunk, data []byte) (written bool, err error) {
	c.mu.Lock()
	c.files++
	name := filepath.Join(c.dir, "chunk-"+strconv.FormatUint(c.files, 10))
	c.mu.Unlock()
	written, err = c.space.WriteCache(name, data, false)
	if written {
		k.name = name
		k.sums = blockSums(data)
	}
	return written, err
}

// insert adds an unread chunk, which replaces any other with its key.
func (c *cache) insert(k *chunk) {
	if old := c.chunks[k.chunkKey]; old != nil {
		c.evict(old)
	}
	c.chunks[k.chunkKey] = k
	k.element = k.medium.chunks.PushBack(k)
	k.readTo = k.from
	c.addUnread(k.object, k.to-k.from)
}

// evict removes a chunk from the cache. Its bytes stay until the last reference ends.
func (c *cache) evict(k *chunk) {
	c.setReadTo(k, k.to)
	k.setCharge(0)
	k.medium.chunks.Remove(k.element)
	k.element = nil
	delete(c.chunks, k.chunkKey)
	c.freeIfUnused(k)
}

func (c *cache) unref(k *chunk) {
	k.refs--
	c.freeIfUnused(k)
}

func (c *cache) freeIfUnused(k *chunk) {
	if k.refs > 0 {
		return
	}
	if k.file != nil {
		_ = k.file.Close() // it was only read
		k.file = nil
		c.openFiles--
	}
	switch {
	case k.element != nil:
	case k.buf != nil:
		chunkBuffers.Put(k.buf)
	case k.name != "":
		_ = c.fs.Remove(k.name) // else the next start does
	}
}
