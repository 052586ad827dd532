package compare

import (
	"errors"
	"fmt"
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// replicaSet has a bit for each index into Options.Brokers.
type replicaSet uint32

// MaxReplicas is the maximum number of replicas that can be compared.
const MaxReplicas = 32

// row holds the distinct versions of the record at one offset. present is the set of replicas that have any.
type row struct {
	offset   kafkaproto.Offset
	present  replicaSet
	versions []version
}

type version struct {
	fingerprint
	holders replicaSet
}

func (r *row) add(f fingerprint, replica int) {
	r.present |= 1 << replica
	for i := range r.versions {
		if r.versions[i].fingerprint == f {
			r.versions[i].holders |= 1 << replica
			return
		}
	}
	r.versions = append(r.versions, version{f, 1 << replica})
}

// cursor is the unread part of a replica's last page, which ends at next.
type cursor struct {
	buffer, unread []byte
	next           kafkaproto.Offset
}

// merge calls visit for each offset in a range at which any replica has a record, until visit returns false.
func (c *comparison) merge(from, to kafkaproto.Offset, visit func(*row) bool) error {
	for i := range c.cursors {
		c.cursors[i].unread = nil
		c.cursors[i].next = from
	}
	var r row
	for {
		r.offset = math.MaxInt64
		for i := range c.cursors {
			u := &c.cursors[i]
			if len(u.unread) == 0 {
				if err := c.refill(i, to); err != nil {
					return err
				}
			}
			if len(u.unread) > 0 {
				r.offset = min(r.offset, decodeFingerprint(u.unread).offset)
			}
		}
		if r.offset >= to {
			return nil
		}
		r.present = 0
		r.versions = r.versions[:0]
		for i := range c.cursors {
			if u := &c.cursors[i]; len(u.unread) > 0 {
				if f := decodeFingerprint(u.unread); f.offset == r.offset {
					r.add(f, i)
					u.unread = u.unread[fingerprintBytes:]
				}
			}
		}
		if r.offset >= c.start && !visit(&r) {
			return nil
		}
	}
}

// refill reads a replica's pages until one has a record, or the range ends.
func (c *comparison) refill(replica int, to kafkaproto.Offset) error {
	for u := &c.cursors[replica]; len(u.unread) == 0 && max(u.next, c.start) < to; {
		page, err := c.query(replica, Query{From: max(u.next, c.start), To: to, Records: true}, u.buffer)
		if err != nil {
			return err
		}
		*u = cursor{page.Fingerprints, page.Fingerprints, page.Next}
	}
	return nil
}

var errCompacted = errors.New("the partition is compacted")

// query reads one page, and notes how far retention has moved the replica's start.
func (c *comparison) query(replica int, q Query, buffer []byte) (Page, error) {
	q.Logical = c.logical
	q.Seed = c.o.Seed
	page, err := c.replicas.Query(c.o.Brokers[replica], q, buffer)
	switch {
	case err != nil:
		return page, err
	case page.Next <= q.From || page.Next > q.To || len(page.Fingerprints)%fingerprintBytes != 0:
		return page, fmt.Errorf("broker %d sent a malformed response for offsets %d to %d", c.o.Brokers[replica], q.From, q.To)
	case page.Compacted && !c.logical:
		return page, errCompacted
	}
	c.start = max(c.start, page.Start)
	return page, nil
}

// checksums compares the checksums of the next batches, starting at from. The first replica's page determines where
// they end.
func (c *comparison) checksums(from, to kafkaproto.Offset) (next kafkaproto.Offset, equal bool, err error) {
	first, err := c.query(0, Query{From: from, To: to}, nil)
	if err != nil {
		return 0, false, err
	}
	for i := 1; i < len(c.o.Brokers); i++ {
		page, err := c.query(i, Query{From: from, To: first.Next}, nil)
		if err != nil || page.Next != first.Next || page.Checksum != first.Checksum {
			return first.Next, false, err
		}
	}
	return first.Next, true, nil
}
