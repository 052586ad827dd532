package compat

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/launcher"
)

// jvm is a Java program that is killed and started again. It ends with the test, by its process id.
type jvm struct {
	t       testing.TB
	name    string
	args    []string
	ends    bool // by itself, when nothing is left to do; then it is started again for more
	process *launcher.Process
	logPath string // of all that it says, in all its lives
}

// newJVM prepares a program without starting it.
func newJVM(t testing.TB, name string, args []string) *jvm {
	t.Helper()
	j := &jvm{t: t, name: name, args: args, logPath: filepath.Join(t.TempDir(), "jvm.log")}
	t.Cleanup(func() {
		j.process.Kill()
		if t.Failed() {
			t.Logf("end of what %s says:\n%s", j.name, tail(j.logPath, 60))
		}
	})
	return j
}

// withSource compiles a source of java/, and adds it to the classes of a command line that javaArgs has made.
func withSource(t testing.TB, source string, command []string) []string {
	t.Helper()
	needTool(t, "javac")
	classes := t.TempDir()
	path := slices.Index(command, "-cp") + 1
	if out, err := exec.Command("javac", "-nowarn", "-d", classes, "-cp", command[path], "java/"+source).CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	command[path] += string(os.PathListSeparator) + classes
	return command
}

func (j *jvm) start() {
	j.t.Helper()
	j.process = launch(j.t, exec.Command(j.args[0], j.args[1:]...), j.logPath)
}

// end asks the program to end, and waits.
func (j *jvm) end(within time.Duration) {
	j.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	err := j.process.Stop(ctx, syscall.SIGTERM)
	if errors.Is(err, context.DeadlineExceeded) {
		j.t.Fatalf("%s did not end within %v of SIGTERM", j.name, within)
	}
}

// killsAndInput is how often a program and the broker are killed, and the real input or, but for the sizes of the goals, its first lines.
func killsAndInput(t testing.TB, lines int) (kills int, input [][]byte) {
	if full {
		return 5, realInput(t).lines
	}
	return 2, realInput(t).lines[:lines]
}

// killInTurn kills the program and the broker by turns, each so often. Before each kill feed writes input, and the program has begun to write
// what it makes of it to the topic out.
func killInTurn(j *jvm, b *broker, kills int, out string, feed func(round int)) {
	j.t.Helper()
	admin := kadm.NewClient(openClient(j.t, b, backSoon...))
	written := func() (sum int64) {
		listed, err := admin.ListEndOffsets(j.t.Context(), out)
		if err == nil {
			listed.Each(func(o kadm.ListedOffset) { sum += max(o.Offset, 0) })
		}
		return sum
	}
	for round := range 2 * kills {
		before := written()
		feed(round)
		eventually(j.t, fmt.Sprintf("%s writes in round %d", j.name, round), func() bool {
			if j.process == nil || !j.process.Running() && j.ends {
				j.start()
			}
			if !j.process.Running() {
				j.t.Fatalf("%s has ended by itself: %v", j.name, j.process.Wait())
			}
			return written() > before
		})
		time.Sleep(time.Duration(rand.IntN(100)) * time.Millisecond) // anywhere in a transaction
		if round%2 == 0 {
			j.process.Kill()
			j.start()
		} else {
			b.kill9()
			b.start()
		}
	}
}

// jvmWithin is how long a program may take to go on after a kill: its JVM starts, and members and transactions that died are given up first.
const jvmWithin = 3 * time.Minute

// committed reads what a topic's transactions have committed, up to its present end.
func committed(t testing.TB, sys system, topic string, partitions int) func(yield func(*kgo.Record) bool) {
	ends := endOffsets(t, sys, topic, partitions)
	all := recordsFrom(t, sys, topic, make([]int64, partitions), ends, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	return func(yield func(*kgo.Record) bool) {
		for r := range all {
			if !r.Attrs.IsControl() && !yield(r) {
				return
			}
		}
	}
}

// awaitCommitted reads a topic's committed records while the program writes them, until enough has seen its last one.
func awaitCommitted(t testing.TB, b *broker, topic string, j *jvm, enough func(*kgo.Record) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), jvmWithin)
	defer cancel()
	client := openClient(t, b, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for n, done := 0, false; !done; {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			n++
			done = done || enough(r)
		})
		if !done && (ctx.Err() != nil || !j.process.Running()) {
			t.Fatalf("%d records of %s are committed after %v, and some are missing; %s runs: %v", n, topic, jvmWithin, j.name, j.process.Running())
		}
	}
}

// newFeed gives a function that writes one part after the other of the lines, of so many parts.
func newFeed(t testing.TB, b *broker, topic string, lines [][]byte, parts int) func(part int) {
	client := openClient(t, b, append(backSoon, kgo.DefaultProduceTopic(topic))...)
	return func(part int) {
		t.Helper()
		var all []*kgo.Record
		for _, line := range lines[len(lines)*part/parts : len(lines)*(part+1)/parts] {
			all = append(all, &kgo.Record{Value: line})
		}
		if err := client.ProduceSync(t.Context(), all...).FirstErr(); err != nil {
			t.Fatalf("writing the input: %v", err)
		}
	}
}
