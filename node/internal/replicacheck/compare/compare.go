package compare

import (
	"errors"
	"math"

	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/kafkaproto"
)

// In a partition that was never compacted, every offset at which the replicas disagree is a difference (compareAll).
// The replicas first return a checksum for each range, and return fingerprints of single records only where the
// checksums differ.
//
// That rule fails for a compacted partition. Each replica runs its own cleaner, so they may disagree about any record
// except the latest one of each key. The replicas cannot be frozen either: producers and cleaners keep running, and
// each replica is read at a different time. compareLatest therefore works in three steps:
//
//  1. collect merges the replicas in offset order. A record on which they disagree becomes the suspect of its key,
//     until any replica shows a later record with that key. When there are MaxSuspects, the remaining offsets are left
//     to another pass.
//  2. A cleaner may have removed a suspect because of a record that was written during step 1. So the suspects are also
//     matched against the records up to the new last stable offset.
//  3. confirm reads the remaining suspects again. Step 1 may have missed a later record because it was compacted away
//     meanwhile, but a cleaner removes the records of a key from oldest to newest, so the suspect is then gone too. A
//     replica may lack a tombstone, which expires, unless it still has an older value of the key.
//
// For example, with "-" for a gap and "c=" for a tombstone:
//
//	offset     0    1    2    3    4
//	broker 1   a=1  b=1  c=1  a=2  c=
//	broker 2   -    -    -    a=2  -
//	broker 3   -    b=1  c=1  a=2  -
//
// Offset 0 is a suspect until offset 3 supersedes it. Offset 1 is the latest record of b, so broker 2 has lost it.
// Offset 4 replaces offset 2 as the suspect of c. Broker 2 has no record of c, so its tombstone may have expired.
// Broker 3 lacks the tombstone but still has c=1, so it would resurrect a deleted key, which is a difference.

// Replicas gives access to the replicas of one partition. Their committed records must change only by retention and compaction: after a
// leader change, for example, the methods must fail.
type Replicas interface {
	// Query returns one page of a broker's replica. It may store the page's fingerprints in the memory of buffer.
	Query(broker int32, q Query, buffer []byte) (Page, error)
	// End returns an offset that is committed on all replicas, and not below any high watermark at the time of the call. With stable, the
	// same holds for last stable offsets instead.
	End(stable bool) (kafkaproto.Offset, error)
}

// Options configure a comparison.
type Options struct {
	Brokers     []int32 // 2 to MaxReplicas
	MaxSuspects int     // bounds the memory for a compacted partition; at least 1
	Seed        uint64
}

// Outcome is the result of a comparison of the offsets from Start up to, but not including, End.
type Outcome struct {
	Start, End  kafkaproto.Offset
	Compacted   bool
	Differences []consistency.Difference // by first offset
}

// comparison is the state of one run. logical is set for a compacted partition, and all has a bit for every replica.
type comparison struct {
	o        Options
	replicas Replicas
	logical  bool
	all      replicaSet
	start    kafkaproto.Offset // the highest local log start offset seen
	cursors  []cursor
	suspects map[uint64]suspect // by key hash
	found    differences
}

// suspect is the latest record of a key, on which the replicas disagree.
type suspect struct {
	offset  kafkaproto.Offset
	present replicaSet
	// expirable is set if all replicas that have the record agree that it is a tombstone.
	expirable bool
}

// Compare compares the committed records that all replicas store locally. It starts over with the rules for compacted
// partitions as soon as any replica shows evidence of compaction.
func Compare(replicas Replicas, o Options) (Outcome, error) {
	outcome, err := compareAs(false, replicas, o)
	if errors.Is(err, errCompacted) {
		return compareAs(true, replicas, o)
	}
	return outcome, err
}

func compareAs(logical bool, replicas Replicas, o Options) (Outcome, error) {
	c := &comparison{o: o, replicas: replicas, logical: logical, all: 1<<len(o.Brokers) - 1, cursors: make([]cursor, len(o.Brokers))}
	end, err := replicas.End(logical)
	if err != nil {
		return Outcome{}, err
	}
	if logical {
		err = c.compareLatest(end)
	} else {
		err = c.compareAll(end)
	}
	return Outcome{Start: min(c.start, end), End: end, Compacted: logical, Differences: c.found.list(o.Brokers)}, err
}

func (c *comparison) agree(r *row) bool { return r.versions[0].holders == c.all }

func (c *comparison) compareAll(end kafkaproto.Offset) error {
	for from := c.start; from < end; {
		next, equal, err := c.checksums(from, end)
		if err == nil && !equal {
			err = c.merge(from, next, func(r *row) bool {
				if !c.agree(r) {
					c.found.add(r)
				}
				return true
			})
		}
		if err != nil {
			return err
		}
		from = max(next, c.start)
	}
	return nil
}

func (c *comparison) compareLatest(end kafkaproto.Offset) error {
	c.suspects = map[uint64]suspect{}
	for from := c.start; from < end; clear(c.suspects) {
		var err error
		if from, err = c.collect(from, end); err != nil {
			return err
		}
		if len(c.suspects) == 0 {
			continue
		}
		newEnd, err := c.replicas.End(true)
		if err != nil {
			return err
		}
		if err := c.merge(from, newEnd, c.dropSuperseded); err != nil {
			return err
		}
		if err := c.confirm(); err != nil {
			return err
		}
	}
	return nil
}

// collect finds suspects. It returns end, or the offset at which it reached MaxSuspects.
func (c *comparison) collect(from, end kafkaproto.Offset) (kafkaproto.Offset, error) {
	for from < end {
		next, equal, err := end, false, error(nil)
		if len(c.suspects) == 0 { // otherwise equal batches must be read too, because they may supersede a suspect
			next, equal, err = c.checksums(from, end)
		}
		full := false
		if err == nil && !equal {
			err = c.merge(from, next, func(r *row) bool {
				if full = len(c.suspects) >= c.o.MaxSuspects; full {
					next = r.offset
				} else {
					c.updateSuspects(r)
				}
				return !full
			})
		}
		if err != nil || full {
			return next, err
		}
		from = max(next, c.start)
	}
	return end, nil
}

func (c *comparison) updateSuspects(r *row) {
	if c.agree(r) {
		c.dropSuperseded(r)
		return
	}
	for _, v := range r.versions {
		c.suspects[v.key] = suspect{r.offset, r.present, len(r.versions) == 1 && v.isTombstone()}
	}
}

// dropSuperseded removes the suspects of the keys in a later row, and reports whether any suspects remain.
func (c *comparison) dropSuperseded(r *row) bool {
	for _, v := range r.versions {
		delete(c.suspects, v.key)
	}
	return len(c.suspects) > 0
}

// confirm reads the suspects again, and records those that are real differences.
//
// An ordinary suspect is a difference if the same replicas still hold it. If one of them has dropped it, a cleaner has
// seen a later record. For a tombstone, confirm reads from the log start, and looks at the older records of its key on
// the replicas that lack it. Such a replica differs if the last of those records is a value.
func (c *comparison) confirm() error {
	from, to := kafkaproto.Offset(math.MaxInt64), c.start
	for _, s := range c.suspects {
		from = min(from, s.offset)
		to = max(to, s.offset+1)
		if s.expirable {
			from = 0
		}
	}
	undeleted := map[uint64]replicaSet{} // for the key of each tombstone, the replicas that lack it but have an older value
	err := c.merge(from, to, func(r *row) bool {
		differs := false
		for _, v := range r.versions {
			switch s, ok := c.suspects[v.key]; {
			case !ok || r.offset > s.offset:
			case !s.expirable:
				differs = differs || r.offset == s.offset && r.present == s.present
			case v.holders&^s.present == 0:
			case v.isTombstone():
				undeleted[v.key] &^= v.holders
			default:
				undeleted[v.key] |= v.holders &^ s.present
			}
		}
		if differs {
			c.found.add(r)
		}
		return true
	})
	for key, stale := range undeleted {
		if stale != 0 {
			deleted := c.all &^ stale
			c.found.add(&row{offset: c.suspects[key].offset, versions: []version{{holders: deleted}}})
		}
	}
	return err
}
