package remotelog

// Deleted records must leave the cache within the deletion deadline, even if no read displaces them. A record is deleted when the log start
// offset passes it, and a deleted topic, a truncation or the end of tiering each end the Lead. So the cache evicts the chunks of closed
// Leads, and those that begin below the log start offset. All others stay, and need no further download.

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// maxPurgeInterval also limits how long chunks keep a closed Lead in memory.
const maxPurgeInterval = time.Minute

// chunkOrigin identifies the records of a chunk.
type chunkOrigin struct {
	lead  *Lead
	first kafkaproto.Offset // none has a lower offset
}

func (c *Carrier) purgeInterval() time.Duration {
	if c.o.DeletionDeadline <= 0 {
		return maxPurgeInterval
	}
	return min(c.o.DeletionDeadline/2, maxPurgeInterval)
}

// purgeCache evicts the chunks that may have deleted records, and resets the timer that calls it.
func (c *Carrier) purgeCache() {
	c.cache.purge(func(o chunkOrigin) bool { return o.lead.ctx.Err() != nil || o.first < o.lead.src.Log().Ends().Start })
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leads != nil {
		c.purgeTimer.Reset(c.purgeInterval())
	}
}

// purge evicts the chunks that match. It lets readers run between two files.
func (c *cache) purge(matches func(chunkOrigin) bool) {
	c.mu.Lock()
	all := make([]*chunk, 0, len(c.chunks))
	for _, m := range []*medium{&c.disk, &c.memory} {
		for e := m.chunks.Front(); e != nil; e = e.Next() {
			all = append(all, e.Value.(*chunk))
		}
	}
	c.mu.Unlock()
	for _, k := range all {
		if !matches(k.origin) {
			continue
		}
		c.mu.Lock()
		if current := c.chunks[k.chunkKey]; current != nil { // it may have been trimmed meanwhile
			c.evict(current)
		}
		c.mu.Unlock()
	}
}
