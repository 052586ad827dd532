package assign

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

// streamsGroup is the input of Sticky. testdata/kafka_tasks.tsv has such groups with Kafka's assignments, and
// kafka_test.go explains how to generate more.
type streamsGroup struct {
	standbys      int
	subtopologies []Subtopology
	members       []Worker
}

// parseStreamsGroup parses tab-separated fields: the number of standbys, the task count of each subtopology ("3s" if it
// is stateful), and each member's process, active tasks, standby tasks and task offsets, as in "0;a0,a1;b2;b2=100".
func parseStreamsGroup(t *testing.T, line string) (g streamsGroup) {
	fields := strings.Split(line, "\t")
	g.standbys = int(parse(t, fields[0]))
	for i, size := range strings.Fields(fields[1]) {
		tasks, stateful := strings.CutSuffix(size, "s")
		g.subtopologies = append(g.subtopologies, Subtopology{ID: string(rune('a' + i)), Tasks: parse(t, tasks), Stateful: stateful})
	}
	for _, field := range fields[2:] {
		parts := strings.Split(field, ";")
		w := Worker{Process: fmt.Sprintf("p%03d", parse(t, parts[0])), Active: parseTasks(t, parts[1]), Standby: parseTasks(t, parts[2])}
		for _, offset := range listed(parts[3]) {
			task, at, _ := strings.Cut(offset, "=")
			w.Offsets = append(w.Offsets, TaskOffset{parseTasks(t, task)[0], int64(parse(t, at))})
		}
		g.members = append(g.members, w)
	}
	return g
}

func parseTasks(t *testing.T, text string) (ts Tasks) {
	for _, task := range listed(text) {
		ts = append(ts, Task{task[:1], parse(t, task[1:])})
	}
	return ts
}

func (ts Tasks) text() string {
	names := make([]string, len(ts))
	for i, t := range ts {
		names[i] = fmt.Sprint(t.Subtopology, t.Partition)
	}
	return strings.Join(names, ",")
}

// encode is the inverse of parseStreamsGroup.
func (g *streamsGroup) encode() string {
	sizes := make([]string, len(g.subtopologies))
	for i, sub := range g.subtopologies {
		if sizes[i] = fmt.Sprint(sub.Tasks); sub.Stateful {
			sizes[i] += "s"
		}
	}
	out := fmt.Sprint(g.standbys, "\t", strings.Join(sizes, " "))
	for _, w := range g.members {
		offsets := make([]string, len(w.Offsets))
		for i, o := range w.Offsets {
			offsets[i] = fmt.Sprintf("%s=%d", Tasks{o.Task}.text(), o.Offset)
		}
		out += fmt.Sprintf("\t%s;%s;%s;%s", strings.TrimLeft(w.Process[1:3], "0")+w.Process[3:], w.Active.text(), w.Standby.text(), strings.Join(offsets, ","))
	}
	return out
}

func (g *streamsGroup) assign() []Work { return Sticky(g.subtopologies, g.members, g.standbys) }

func workText(given []Work) string {
	texts := make([]string, len(given))
	for i, w := range given {
		texts[i] = w.Active.text() + "/" + w.Standby.text()
	}
	return strings.Join(texts, ";")
}

func TestTasksAreAssignedAsKafkaDoes(t *testing.T) {
	if *taskGroupsFile != "" {
		writeTaskGroups(t)
		return
	}
	data, err := os.ReadFile(*expectedTasksFile)
	if err != nil {
		t.Fatal(err)
	}
	wrong := 0
	for i, line := range strings.Split(strings.TrimSuffix(string(data), "\n"), "\n") {
		end := strings.LastIndexByte(line, '\t')
		g := parseStreamsGroup(t, line[:end])
		if got := workText(g.assign()); got != line[end+1:] {
			if wrong++; wrong < 10 {
				t.Errorf("line %d: %s\ngives %s\nKafka %s", i+1, line[:end], got, line[end+1:])
			}
		}
	}
	if wrong > 0 {
		t.Errorf("%d wrong answers", wrong)
	}
}

func writeTaskGroups(t *testing.T) {
	var out strings.Builder
	r := rand.New(rand.NewPCG(uint64(*rounds), 2))
	for n := 0; n < *rounds; {
		g := randomStreamsGroup(r)
		for range 1 + r.IntN(6) {
			out.WriteString(g.encode() + "\t\n")
			n++
			g.give(r, g.assign())
			g.change(r)
		}
	}
	if err := os.WriteFile(*taskGroupsFile, []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// maxInProcesses is the largest group for which Kafka's hash map order equals the order by ID.
const maxInProcesses = 12

func randomStreamsGroup(r *rand.Rand) *streamsGroup {
	g := &streamsGroup{standbys: r.IntN(3)}
	for i := range 1 + r.IntN(4) {
		g.subtopologies = append(g.subtopologies, Subtopology{ID: string(rune('a' + i)), Tasks: int32(1 + r.IntN(9)), Stateful: r.IntN(3) > 0})
	}
	for range 1 + r.IntN(maxInProcesses) {
		g.join(r)
	}
	return g
}

func (g *streamsGroup) join(r *rand.Rand) {
	if len(g.members) < maxInProcesses {
		w := Worker{Process: fmt.Sprintf("p%03d", r.IntN(6))}
		g.members = slices.Insert(g.members, r.IntN(len(g.members)+1), w)
	}
}

// give applies an assignment. Some members report task offsets, including those of tasks that they had before.
func (g *streamsGroup) give(r *rand.Rand, work []Work) {
	for i := range g.members {
		w := &g.members[i]
		had := NewTasks(slices.Concat(w.Active, w.Standby, work[i].Active, work[i].Standby))
		w.Active, w.Standby, w.Offsets = work[i].Active, work[i].Standby, nil
		for _, t := range had {
			if r.IntN(3) == 0 {
				w.Offsets = append(w.Offsets, TaskOffset{t, int64(r.IntN(100))})
			}
		}
	}
}

func (g *streamsGroup) change(r *rand.Rand) {
	switch r.IntN(6) {
	case 0, 1:
		g.join(r)
	case 2, 3:
		if len(g.members) > 1 {
			i := r.IntN(len(g.members))
			g.members = slices.Delete(g.members, i, i+1)
		}
	case 4:
		gone := g.members[r.IntN(len(g.members))].Process
		if rest := slices.DeleteFunc(slices.Clone(g.members), func(w Worker) bool { return w.Process == gone }); len(rest) > 0 {
			g.members = rest
		}
	case 5:
		g.standbys = r.IntN(3)
	}
}

// The guarantees of Sticky hold for any previous assignment.
func TestEveryTaskRunsOnceAndItsStandbysElsewhere(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		g := randomStreamsGroup(r)
		for range 6 {
			given := g.assign()
			if err := g.check(given); err != nil {
				t.Fatalf("%v\n%s\n%s", err, g.encode(), workText(given))
			}
			g.give(r, given)
			g.change(r)
		}
	}
	if got := Sticky([]Subtopology{{ID: "a", Tasks: 3, Stateful: true}}, nil, 1); len(got) != 0 {
		t.Errorf("nobody gets %v", got)
	}
}

func (g *streamsGroup) check(given []Work) error {
	active, copies := map[Task]int{}, map[Task]map[string]bool{}
	for i, w := range given {
		for _, t := range slices.Concat(w.Active, w.Standby) {
			if copies[t] == nil {
				copies[t] = map[string]bool{}
			}
			if copies[t][g.members[i].Process] {
				return fmt.Errorf("process %s has %v twice", g.members[i].Process, t)
			}
			copies[t][g.members[i].Process] = true
		}
		for _, t := range w.Active {
			active[t]++
		}
	}
	processes := map[string]bool{}
	for _, w := range g.members {
		processes[w.Process] = true
	}
	for _, sub := range g.subtopologies {
		for p := range sub.Tasks {
			t, want := Task{sub.ID, p}, 1
			if sub.Stateful {
				want = min(1+g.standbys, len(processes))
			}
			if active[t] != 1 || len(copies[t]) != want {
				return fmt.Errorf("%v runs %d times, in %d processes, not %d", t, active[t], len(copies[t]), want)
			}
		}
	}
	return nil
}

func BenchmarkSticky(b *testing.B) {
	subtopologies := []Subtopology{{ID: "0", Tasks: 5000, Stateful: true}, {ID: "1", Tasks: 5000}}
	members := make([]Worker, 1000)
	for i := range members {
		members[i] = Worker{ID: fmt.Sprint(i), Process: fmt.Sprint(i / 4)}
	}
	for b.Loop() {
		Sticky(subtopologies, members, 1)
	}
}
