package compare

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/kafkaproto"
)

// pattern has, for each replica, the number of the version that it holds at an offset, or 0 if it has no record there.
type pattern [MaxReplicas]uint8

// differences has one entry for each pattern, so its size does not depend on the number of records.
type differences map[pattern]*consistency.Difference

func (ds *differences) add(r *row) {
	var p pattern
	for i, v := range r.versions {
		for replica := range p {
			if v.holders&(1<<replica) != 0 {
				p[replica] = uint8(i + 1)
			}
		}
	}
	if *ds == nil {
		*ds = differences{}
	}
	offset := int64(r.offset)
	d := (*ds)[p]
	if d == nil {
		d = &consistency.Difference{FirstOffset: offset, Versions: make([][]int32, len(r.versions))}
		(*ds)[p] = d
	}
	d.FirstOffset = min(d.FirstOffset, offset)
	d.LastOffset = max(d.LastOffset, offset)
	d.Records++
}

// list returns the differences by first offset, with broker IDs in place of replica indexes. In each, the most common
// version comes first.
func (ds differences) list(brokers []int32) (out []consistency.Difference) {
	for p, d := range ds {
		for i, broker := range brokers {
			if p[i] == 0 {
				d.Missing = append(d.Missing, broker)
			} else {
				d.Versions[p[i]-1] = append(d.Versions[p[i]-1], broker)
			}
		}
		slices.SortStableFunc(d.Versions, func(a, b []int32) int { return len(b) - len(a) })
		out = append(out, *d)
	}
	slices.SortFunc(out, func(a, b consistency.Difference) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return out
}

// Assignment describes the partition for Judge.
type Assignment struct {
	Replicas    int // including those that were not compared
	Leader      int32
	Reassigning bool
}

// Repair specifies which replica must truncate its log and fetch its records again, and from which offset.
type Repair struct {
	Broker int32
	From   kafkaproto.Offset
}

// Judge returns the next repair for an outcome with differences, or the reason why no repair is safe. A repair discards
// a replica's records and copies the leader's, so all of these must hold:
//
//   - The partition is not being reassigned. New replicas are copies of the leader, and would add votes for its
//     version.
//   - At each difference, a majority of the assigned replicas agrees. Replicas that were not compared count against the
//     majority.
//   - The majority has a record there, unless discardExtra is set (see consistency.Request). Otherwise the minority may
//     hold the only copy of an acknowledged record.
//   - A majority is correct at all differences. If broker 1 is wrong at offset 5 and broker 2 at offset 9, each offset
//     has a majority of two, but only broker 3 is intact.
//   - If the leader is wrong, it is the only wrong replica. Otherwise one wrong replica could copy from another.
func Judge(o Outcome, a Assignment, discardExtra bool) (Repair, error) {
	if a.Reassigning {
		return Repair{}, errors.New("the partition is being reassigned, and its new replicas only repeat the leader")
	}
	var wrong, compared []int32
	var extra error
	for _, d := range o.Differences {
		groups := append(slices.Clone(d.Versions), d.Missing)
		compared = slices.Concat(groups...)
		majority := slices.IndexFunc(groups, func(g []int32) bool { return 2*len(g) > a.Replicas })
		if majority < 0 {
			return Repair{}, fmt.Errorf("no majority of the %d replicas agrees on offset %d", a.Replicas, d.FirstOffset)
		}
		if majority == len(d.Versions) && !discardExtra {
			extra = fmt.Errorf("the majority has a gap at offset %d, so the only copy of acknowledged records may be on %s. "+
				"Save them, then add --discard-extra", d.FirstOffset, consistency.Brokers(slices.Concat(d.Versions...)))
		}
		wrong = append(wrong, slices.Concat(slices.Delete(groups, majority, majority+1)...)...)
	}
	slices.Sort(wrong)
	wrong = slices.Compact(wrong)
	switch {
	case 2*(len(compared)-len(wrong)) <= a.Replicas:
		return Repair{}, fmt.Errorf("no majority is intact: %s each differ from the others", consistency.Brokers(wrong))
	case extra != nil:
		return Repair{}, extra
	case len(wrong) > 1 && slices.Contains(wrong, a.Leader):
		return Repair{}, fmt.Errorf("%s are wrong and could copy from each other: move the leadership to another replica first", consistency.Brokers(wrong))
	case o.Compacted:
		// The whole log is fetched again. Older records cannot stay, because their tombstones and markers may have
		// expired on the leader.
		return Repair{Broker: wrong[0]}, nil
	}
	return Repair{Broker: wrong[0], From: kafkaproto.Offset(o.Differences[0].FirstOffset)}, nil
}
