package assign

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

// testdata/kafka.tsv has groups with the assignments that Kafka's own assignors compute for them. A test in
// compat-tests/assignments_test.go verifies the file against Kafka. To test other or more groups:
//
//	go test ./groups/assign -run Kafka -write-groups /tmp/q.tsv -rounds 10000
//	cd compat-tests && go test -run KafkasAssignors -assignments /tmp/q.tsv .      adds Kafka's assignments
//	go test ./groups/assign -run Kafka -expected /tmp/q.tsv
//
// For the tasks of streams groups, the flags are -write-task-groups, -tasks and -expected-tasks.
var (
	expectedFile = flag.String("expected", "testdata/kafka.tsv", "groups with what Kafka's assignors give to their members")
	groupsFile   = flag.String("write-groups", "", "write random groups to this file")

	expectedTasksFile = flag.String("expected-tasks", "testdata/kafka_tasks.tsv", "streams groups with what Kafka's assignor gives to their members")
	taskGroupsFile    = flag.String("write-task-groups", "", "write random streams groups to this file")

	rounds = flag.Int("rounds", 150, "how many random groups")
)

func TestPartitionsAreAssignedAsKafkaDoes(t *testing.T) {
	if *groupsFile != "" {
		writeGroups(t)
		return
	}
	data, err := os.ReadFile(*expectedFile)
	if err != nil {
		t.Fatal(err)
	}
	wrong := 0
	for i, line := range strings.Split(strings.TrimSuffix(string(data), "\n"), "\n") {
		end := strings.LastIndexByte(line, '\t')
		assignor, g := parseGroup(t, line[:end])
		assign, _ := ByName(assignor)
		if got := g.text(assign(g.topics, g.members)); got != line[end+1:] {
			if wrong++; wrong < 10 {
				t.Errorf("line %d: %s\ngives %s\nKafka %s", i+1, line[:end], got, line[end+1:])
			}
		}
	}
	if wrong > 0 {
		t.Errorf("%d wrong answers", wrong)
	}
}

// group is the input of an assignor.
type group struct {
	topics  []Topic
	members []Member
}

func topicID(i int) kafkaproto.TopicID { return kafkaproto.TopicID{15: byte(i + 1)} }

// first returns the first n partitions of a topic.
func first(n int32) []int32 {
	out := make([]int32, n)
	for i := range out {
		out[i] = int32(i)
	}
	return out
}

// parseGroup parses tab-separated fields: the assignor, the partition count of each topic (in share groups also the
// number of ready partitions, as in "6:4"), and each member's instance ID, subscribed topics and previous assignment,
// as in "i1;0,2;0/0,0/1".
func parseGroup(t *testing.T, line string) (assignor string, g group) {
	fields := strings.Split(line, "\t")
	for i, size := range strings.Fields(fields[1]) {
		size, ready, _ := strings.Cut(size, ":")
		topic := Topic{ID: topicID(i), Partitions: parse(t, size)}
		if ready != "" {
			topic.Ready = first(parse(t, ready))
		}
		g.topics = append(g.topics, topic)
	}
	for i, field := range fields[2:] {
		parts := strings.Split(field, ";")
		mb := Member{ID: fmt.Sprintf("m%03d", i)}
		if parts[0] != "" {
			mb.Instance = &parts[0]
		}
		for _, topic := range listed(parts[1]) {
			mb.Topics = append(mb.Topics, parse(t, topic))
		}
		for _, name := range listed(parts[2]) {
			topic, partition, _ := strings.Cut(name, "/")
			id := topicID(int(parse(t, topic)))
			if n := len(mb.Has); n == 0 || mb.Has[n-1].Topic != id {
				mb.Has = append(mb.Has, TopicPartitions{Topic: id})
			}
			last := &mb.Has[len(mb.Has)-1]
			last.Partitions = append(last.Partitions, parse(t, partition))
		}
		g.members = append(g.members, mb)
	}
	return fields[0], g
}

func parse(t *testing.T, number string) int32 {
	n, err := strconv.Atoi(number)
	if err != nil {
		t.Fatal(err)
	}
	return int32(n)
}

func listed(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(text, ",")
}

// encode is the inverse of parseGroup.
func (g *group) encode(assignor string) string {
	var out strings.Builder
	out.WriteString(assignor + "\t")
	for i, t := range g.topics {
		if i > 0 {
			out.WriteByte(' ')
		}
		fmt.Fprint(&out, t.Partitions)
		if assignor == "simple" {
			fmt.Fprint(&out, ":", len(t.Ready))
		}
	}
	for i := range g.members {
		mb := &g.members[i]
		out.WriteByte('\t')
		if mb.Instance != nil {
			out.WriteString(*mb.Instance)
		}
		fmt.Fprintf(&out, ";%s;%s", strings.ReplaceAll(strings.Trim(fmt.Sprint(mb.Topics), "[]"), " ", ","), mb.Has.text())
	}
	return out.String()
}

func (p Partitions) text() string {
	var names []string
	for _, t := range p {
		for _, partition := range t.Partitions {
			names = append(names, fmt.Sprintf("%d/%d", t.Topic[15]-1, partition))
		}
	}
	return strings.Join(names, ",")
}

func (g *group) text(given []Partitions) string {
	texts := make([]string, len(given))
	for i := range given {
		texts[i] = given[i].text()
	}
	return strings.Join(texts, ";")
}

func writeGroups(t *testing.T) {
	var out strings.Builder
	r := rand.New(rand.NewPCG(uint64(*rounds), 1))
	for n := 0; n < *rounds; {
		g := randomGroup(r)
		for range 1 + r.IntN(6) {
			for name, assign := range map[string]Assignor{"uniform": Uniform, "range": Range} {
				if name == "range" && r.IntN(3) > 0 {
					continue
				}
				out.WriteString(g.encode(name) + "\t\n")
				n++
				if name == "uniform" {
					g.give(assign(g.topics, g.members))
				}
			}
			g.change(r)
		}
	}
	for n := 0; n < *rounds; {
		g := randomGroup(r)
		for range 1 + r.IntN(6) {
			for i := range g.topics {
				g.topics[i].Ready = first(max(int32(len(g.topics[i].Ready)), g.topics[i].Partitions-int32(r.IntN(2)*r.IntN(3))))
			}
			out.WriteString(g.encode("simple") + "\t\n")
			n++
			g.give(Simple(g.topics, g.members))
			g.change(r)
			if r.IntN(3) == 0 {
				for range r.IntN(20) {
					g.join(r, r.IntN(8) > 0)
				}
			}
		}
	}
	if err := os.WriteFile(*groupsFile, []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// randomGroup returns a group whose members have no partitions.
func randomGroup(r *rand.Rand) *group {
	g := &group{}
	for i := range 1 + r.IntN(6) {
		g.topics = append(g.topics, Topic{ID: topicID(i), Partitions: int32(1 + r.IntN(12))})
	}
	same := r.IntN(2) == 0
	for range 1 + r.IntN(8) {
		g.join(r, same)
	}
	return g
}

// join adds a member. If same is set, it has the subscription of the others.
func (g *group) join(r *rand.Rand, same bool) {
	mb := Member{ID: fmt.Sprintf("m%03d", len(g.members))}
	if r.IntN(4) == 0 {
		instance := fmt.Sprintf("i%d-%d", r.IntN(10), len(g.members))
		mb.Instance = &instance
	}
	if same && len(g.members) > 0 {
		mb.Topics = g.members[0].Topics
	} else {
		for t := range g.topics {
			if same || r.IntN(2) == 0 {
				mb.Topics = append(mb.Topics, int32(t))
			}
		}
	}
	g.members = append(g.members, mb)
}

func (g *group) give(given []Partitions) {
	for i := range given {
		g.members[i].Has = given[i]
	}
}

// change applies a random change: a member joins or leaves, a topic grows, or a subscription changes.
func (g *group) change(r *rand.Rand) {
	switch r.IntN(5) {
	case 0, 1:
		g.join(r, r.IntN(2) == 0)
	case 2:
		if len(g.members) > 1 {
			i := r.IntN(len(g.members))
			g.members = slices.Delete(g.members, i, i+1)
		}
	case 3:
		g.topics[r.IntN(len(g.topics))].Partitions += int32(1 + r.IntN(4))
	case 4:
		mb := &g.members[r.IntN(len(g.members))]
		mb.Topics = slices.DeleteFunc(slices.Clone(mb.Topics), func(int32) bool { return r.IntN(2) == 0 })
	}
	for i := range g.members {
		g.members[i].ID = fmt.Sprintf("m%03d", i)
	}
}
