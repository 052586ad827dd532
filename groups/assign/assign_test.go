package assign

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// The assignors' guarantees hold for any previous assignment, even an invalid one, because the log may contain only
// part of an assignment.
func TestEveryPartitionIsAssignedToOneSubscriber(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		g := randomGroup(r)
		for range 5 {
			for name, assign := range map[string]Assignor{"uniform": Uniform, "range": Range} {
				given := assign(g.topics, g.members)
				if err := g.check(given); err != nil {
					t.Fatalf("%s: %v\n%s\n%s", name, err, g.encode(name), g.text(given))
				}
				if again := assign(g.topics, withAssignments(g, given)); g.text(again) != g.text(given) {
					t.Fatalf("%s: nothing has changed, but\n%s\nbecomes %s", name, g.text(given), g.text(again))
				}
			}
			g.change(r)
			for i := range g.members {
				g.members[i].Has = randomPartitions(r)
			}
		}
	}
}

// withAssignments returns the members of g with other partitions.
func withAssignments(g *group, given []Partitions) []Member {
	members := slices.Clone(g.members)
	for i := range members {
		members[i].Has = given[i]
	}
	return members
}

// randomPartitions returns partitions that may belong to other members, or not exist.
func randomPartitions(r *rand.Rand) (ps Partitions) {
	for t := range 7 {
		var some []int32
		for p := range int32(14) {
			if r.IntN(5) == 0 {
				some = append(some, p)
			}
		}
		if len(some) > 0 && r.IntN(2) == 0 {
			ps = append(ps, TopicPartitions{topicID(t), some})
		}
	}
	return ps
}

func (g *group) check(given []Partitions) error {
	count, minCount, maxCount := 0, 1<<30, 0
	for i, ps := range given {
		for j, t := range ps {
			if len(t.Partitions) == 0 || !slices.IsSorted(t.Partitions) || j > 0 && Compare(ps[j-1].Topic, t.Topic) >= 0 {
				return fmt.Errorf("member %d: %v is not in order", i, ps)
			}
			topic := int32(t.Topic[15] - 1)
			if !slices.Contains(g.members[i].Topics, topic) || t.Partitions[len(t.Partitions)-1] >= g.topics[topic].Partitions {
				return fmt.Errorf("member %d gets %v, which is not its to have", i, t)
			}
		}
		count += ps.Len()
		minCount, maxCount = min(minCount, ps.Len()), max(maxCount, ps.Len())
	}
	want, same := 0, true
	for t := range g.topics {
		for p := range g.topics[t].Partitions {
			owners := 0
			for _, ps := range given {
				if slices.Contains(ps.Of(g.topics[t].ID), p) {
					owners++
				}
			}
			if owners > 1 {
				return fmt.Errorf("partition %d/%d has %d owners", t, p, owners)
			}
		}
		if slices.ContainsFunc(g.members, func(mb Member) bool { return slices.Contains(mb.Topics, int32(t)) }) {
			want += int(g.topics[t].Partitions)
		}
	}
	for i := range g.members {
		same = same && slices.Equal(g.members[i].Topics, g.members[0].Topics)
	}
	if count != want {
		return fmt.Errorf("%d partitions are given, not %d", count, want)
	}
	if same && len(g.topics) == 1 && maxCount > minCount+1 {
		return fmt.Errorf("one member gets %d, another %d", minCount, maxCount)
	}
	return nil
}

func TestNewMemberMovesOnlyItsShare(t *testing.T) {
	g := large(10, 100, 1000)
	for name, mixed := range map[string]bool{"all subscribed to the same": false, "one subscribed to less": true} {
		before := withAssignments(g, Uniform(g.topics, g.members))
		one := Member{ID: "new", Topics: g.members[0].Topics}
		if mixed {
			one.Topics = one.Topics[1:]
		}
		moved, kept := 0, 0
		after := Uniform(g.topics, append(slices.Clone(before), one))
		for i := range before {
			moved += before[i].Has.Len() - after[i].Len()
			if after[i].Len() > 0 && &after[i][0] == &before[i].Has[0] {
				kept++
			}
		}
		if got := after[len(before)].Len(); got != 9 || moved != 9 || kept != len(before)-9 {
			t.Errorf("%s: the new member gets %d, %d have moved, %d members keep all", name, got, moved, kept)
		}
	}
}

// large returns a group in which every member is subscribed to all topics.
func large(topics, members int, partitions int32) *group {
	g := &group{}
	all := make([]int32, topics)
	for i := range topics {
		all[i] = int32(i)
		g.topics = append(g.topics, Topic{ID: topicID(i), Partitions: partitions / int32(topics)})
	}
	for i := range members {
		g.members = append(g.members, Member{ID: fmt.Sprintf("m%05d", i), Topics: all})
	}
	return g
}

func BenchmarkUniform(b *testing.B) {
	g := large(10, 1000, 10_000)
	first := Uniform(g.topics, g.members)
	more := append(withAssignments(g, first), Member{ID: "new", Topics: g.members[0].Topics})
	for name, members := range map[string][]Member{"new": g.members, "one more": more} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Uniform(g.topics, members)
			}
		})
	}
}
