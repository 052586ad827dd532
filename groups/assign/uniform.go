package assign

import "slices"

// Uniform balances the number of partitions across members, and preserves as much of the previous assignment as
// possible. With identical subscriptions, the counts differ by at most one. Kafka: UniformAssignor.
func Uniform(topics []Topic, members []Member) []Partitions {
	for i := 1; i < len(members); i++ {
		if !slices.Equal(members[i].Topics, members[0].Topics) {
			return uniformHeterogeneous(topics, members)
		}
	}
	return uniformHomogeneous(topics, members)
}

// uniformHomogeneous implements Uniform for members with identical subscriptions. It revokes the partitions above each
// member's quota, and then assigns all free partitions to the members below theirs. Kafka:
// UniformHomogeneousAssignmentBuilder.
func uniformHomogeneous(topics []Topic, members []Member) []Partitions {
	o, kept := newOwners(topics, members)
	if len(members) == 0 {
		return nil
	}
	var free []int
	all := 0
	for _, t := range members[0].Topics {
		for p, m := range o.topic(t) {
			if m == noOwner {
				free = append(free, o.first[t]+p)
			}
		}
		all += len(o.topic(t))
	}
	type gap struct {
		member int32
		quota  int
	}
	var gaps []gap
	minQuota, extra := all/len(members), all%len(members) // extra members get minQuota+1
	for i := range members {
		quota, hasExtra := minQuota, extra > 0
		if hasExtra {
			quota++
		}
		if kept[i] > quota {
			free = o.revokeOverQuota(int32(i), quota, free)
		}
		quota -= min(kept[i], quota)
		if quota > 0 && hasExtra && len(members)-i > extra {
			// Leave the extra partition to a later member, which may already own it. The last members must take the
			// extras that remain.
			quota--
			hasExtra = false
		}
		if quota > 0 {
			gaps = append(gaps, gap{int32(i), quota})
		}
		if hasExtra {
			extra--
		}
	}
	for _, g := range gaps {
		n := min(g.quota, len(free))
		for _, at := range free[:n] {
			o.assign(at, g.member)
		}
		free = free[n:]
	}
	return o.result()
}

// revokeOverQuota lets a member keep its first quota partitions, and appends the others to free.
func (o *owners) revokeOverQuota(member int32, quota int, free []int) []int {
	o.eachPartition(member, func(at int) {
		switch {
		case o.owner[at] != member:
		case quota > 0:
			quota--
		default:
			o.unassign(at)
			free = append(free, at)
		}
	})
	return free
}
