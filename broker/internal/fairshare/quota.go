package fairshare

import "sync/atomic"

// Quota limits memory that is held too long for other requests to wait for it. One principal may hold Limit bytes, and
// all principals together 1.5 times as much.
type Quota struct {
	Limit int64
	used  atomic.Int64
}

func totalLimit(perPrincipal int64) int64 { return perPrincipal + perPrincipal/2 }

func usage(own, total, limit int64) float64 {
	return max(float64(own)/float64(limit), float64(total)/float64(totalLimit(limit)))
}

// Usage returns the used fraction of the limit that a principal is closer to: its own, or that of all together.
func (q *Quota) Usage(h *Holder) float64 { return usage(h.bytes.Load(), q.used.Load(), q.Limit) }

// Charge is the memory of one object. The zero value is exempt from all quotas. It is not safe for concurrent use.
type Charge struct {
	quota  *Quota
	holder *Holder
	bytes  int64
}

// Charge returns an empty charge.
func (q *Quota) Charge(h *Holder) Charge { return Charge{quota: q, holder: h} }

// Holder identifies the principal.
func (c *Charge) Holder() *Holder { return c.holder }

// Bytes returns the size of the charge.
func (c *Charge) Bytes() int64 { return c.bytes }

// Resize sets the charge to size bytes. It returns false, and changes nothing, if growing would exceed the quota.
func (c *Charge) Resize(size int64) bool {
	n := size - c.bytes
	if n == 0 || c.quota == nil {
		return true
	}
	total := c.quota.used.Add(n)
	own := c.holder.bytes.Add(n)
	if n > 0 && (own > c.quota.Limit || total > totalLimit(c.quota.Limit)) {
		c.quota.used.Add(-n)
		c.holder.bytes.Add(-n)
		return false
	}
	c.bytes = size
	return true
}

// Release returns the memory.
func (c *Charge) Release() { c.Resize(0) }

// Slots counts the entries of a cache by principal. One principal may fill the cache, but then yields entries to the others.
type Slots map[*Holder]int

// Add changes a principal's count.
func (s Slots) Add(h *Holder, n int) {
	if s[h] += n; s[h] == 0 {
		delete(s, h)
	}
}

// Dominant returns the principal that still has half of a full cache after yielding an entry to requester, or nil.
func (s Slots) Dominant(requester *Holder, capacity int) *Holder {
	for h, n := range s {
		if h != requester && 2*(n-1) >= capacity {
			return h
		}
	}
	return nil
}
