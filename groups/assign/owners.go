package assign

// noOwner is the owner of an unassigned partition.
const noOwner = -1

// owners is an assignment under construction. It maps each partition to its owner, as an index into members.
type owners struct {
	topics  []Topic
	members []Member
	first   []int   // index in owner of each topic's partition 0, followed by len(owner)
	owner   []int32 // by topic and partition
	changed []bool  // by member: whether its assignment differs from the previous one
}

// newOwners starts from the previous assignment, restricted to the topics to which each member is still subscribed.
// kept is the number of partitions that each member retains.
//
// If only part of the previous assignment reached the log, two members may own the same partition, or a member may own
// a nonexistent one. The first owner keeps a duplicate, and nonexistent partitions are dropped.
func newOwners(topics []Topic, members []Member) (o *owners, kept []int) {
	o = &owners{topics: topics, members: members, first: make([]int, len(topics)+1), changed: make([]bool, len(members))}
	for i, t := range topics {
		o.first[i+1] = o.first[i] + int(max(t.Partitions, 0))
	}
	o.owner = make([]int32, o.first[len(topics)])
	for i := range o.owner {
		o.owner[i] = noOwner
	}
	kept = make([]int, len(members))
	for i := range members {
		o.eachPartition(int32(i), func(at int) {
			if o.owner[at] == noOwner {
				o.owner[at] = int32(i)
				kept[i]++
			}
		})
		o.changed[i] = kept[i] < members[i].Has.Len()
	}
	return o, kept
}

// topic returns the owners of one topic's partitions.
func (o *owners) topic(i int32) []int32 { return o.owner[o.first[i]:o.first[i+1]] }

// eachPartition visits the member's previous partitions in order, as indexes into o.owner. It skips nonexistent
// partitions, and topics to which the member is no longer subscribed.
func (o *owners) eachPartition(member int32, visit func(at int)) {
	mb := &o.members[member]
	next := 0
	for _, has := range mb.Has {
		for next < len(mb.Topics) && Compare(o.topics[mb.Topics[next]].ID, has.Topic) < 0 {
			next++
		}
		if next == len(mb.Topics) {
			return
		}
		t := mb.Topics[next]
		if o.topics[t].ID != has.Topic {
			continue
		}
		for _, p := range has.Partitions {
			if p >= 0 && p < o.topics[t].Partitions {
				visit(o.first[t] + int(p))
			}
		}
	}
}

// assign assigns a partition to a member, replacing any previous owner.
func (o *owners) assign(at int, member int32) {
	if previous := o.owner[at]; previous != member {
		o.unassign(at)
		o.owner[at], o.changed[member] = member, true
	}
}

// unassign removes a partition from its owner.
func (o *owners) unassign(at int) {
	if previous := o.owner[at]; previous != noOwner {
		o.owner[at], o.changed[previous] = noOwner, true
	}
}

// result returns the assignment of each member. All changed assignments share one backing array.
func (o *owners) result() []Partitions {
	out, next := make([]Partitions, len(o.members)), make([]int, len(o.members))
	all := 0
	for _, m := range o.owner {
		if m != noOwner && o.changed[m] {
			next[m]++
			all++
		}
	}
	backing := make([]int32, all)
	for m := range o.members { // turn each count in next into the member's start index in backing
		count := next[m]
		next[m], all = all-count, all-count
		if !o.changed[m] {
			out[m] = o.members[m].Has
		}
	}
	for i, t := range o.topics {
		for p, m := range o.topic(int32(i)) {
			if m == noOwner || !o.changed[m] {
				continue
			}
			at := next[m]
			next[m]++
			backing[at] = int32(p)
			if n := len(out[m]); n > 0 && out[m][n-1].Topic == t.ID {
				last := &out[m][n-1].Partitions
				*last = backing[at-len(*last) : at+1 : at+1]
				continue
			}
			out[m] = append(out[m], TopicPartitions{Topic: t.ID, Partitions: backing[at : at+1 : at+1]})
		}
	}
	return out
}
