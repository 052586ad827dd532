package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// runbook is the three machines of the manual, a to c.example.com, on the loopback interface. Node n is nodes[n-1].
type runbook struct {
	*cluster
	config string // stands for /etc/streambus/server.properties
}

func newRunbook(t *testing.T) *runbook {
	notKafka(t)
	t.Parallel()
	r := &runbook{cluster: newCluster(t, nil), config: filepath.Join(t.TempDir(), "server.properties")}
	noError(t, os.WriteFile(r.config, nil, 0o600))
	return r
}

// steps returns the lines of the code blocks in a section of the manual, which must have count of them.
func (r *runbook) steps(page, heading string, count int) (blocks [][]string) {
	text, err := os.ReadFile("../docs/" + page)
	noError(r.t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for i, block := range strings.Split(section, "```") {
		if i%2 == 1 {
			_, code, _ := strings.Cut(block, "\n") // drops the language tag
			blocks = append(blocks, strings.Split(strings.TrimSpace(code), "\n"))
		}
	}
	if len(blocks) != count {
		r.t.Fatalf("section %q of %s has %d code blocks, want %d", heading, page, len(blocks), count)
	}
	return blocks
}

// args returns the arguments of a command line with the test's addresses and paths.
func (r *runbook) args(line string) []string {
	pairs := []string{"/etc/streambus/server.properties", r.config}
	for i, b := range r.nodes {
		host := "abc"[i:i+1] + ".example.com"
		pairs = append(pairs, host+":9092", b.addr, host+":9093", b.cluster)
	}
	return strings.Fields(strings.NewReplacer(pairs...).Replace(line))[1:]
}

func (r *runbook) try(stdin, line string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, r.args(line)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (r *runbook) run(stdin string, lines ...string) (out string) {
	r.t.Helper()
	for _, line := range lines {
		text, err := r.try(stdin, line)
		if err != nil {
			r.t.Fatalf("%s: %v\n%s", line, err, text)
		}
		out += text
	}
	return out
}

// serve starts a node with the flags of a serve command.
func (r *runbook) serve(id int32, line string) {
	r.t.Helper()
	r.node(id).flags = r.args(line)[1:]
	r.node(id).exec()
	r.node(id).waitReady(waitTimeout)
}

// awaitOutput repeats a command at node 1 until its output matches.
func (r *runbook) awaitOutput(command, pattern string) {
	r.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(200 * time.Millisecond) {
		out, err := r.try("", "streambus "+command+" -b a.example.com:9092")
		if err == nil && regexp.MustCompile(pattern).MatchString(out) {
			return
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("%s: %v, no match of %q in:\n%s", command, err, pattern, out)
		}
	}
}

// failToStart starts nodes together and expects each to exit with a message.
func (r *runbook) failToStart(message string, ids ...int32) {
	r.t.Helper()
	for _, id := range ids {
		noError(r.t, os.Remove(r.node(id).logPath))
		r.node(id).exec()
	}
	r.awaitFailure(message, ids...)
}

func (r *runbook) awaitFailure(message string, ids ...int32) {
	r.t.Helper()
	for _, id := range ids {
		select {
		case <-r.node(id).process.Exited():
		case <-time.After(waitTimeout):
			r.t.Fatalf("node %d keeps running", id)
		}
		if r.node(id).process.Wait() == nil || !strings.Contains(r.node(id).logText(), message) {
			r.t.Fatalf("node %d has not failed with %q", id, message)
		}
	}
}

// singleReplicaTopic creates a topic whose only replica is on one node, with the record "only".
func (r *runbook) singleReplicaTopic(name string, id int32) {
	r.run("", fmt.Sprintf("streambus kafka-topics --create --topic %s --replica-assignment %d --bootstrap-server a.example.com:9092", name, id))
	r.run("only\n", "streambus produce "+name+" -b a.example.com:9092")
}

func (r *runbook) assertOffline(topic string) {
	r.t.Helper()
	r.await("three brokers", func(s sight) bool { return len(s.brokers) == clusterNodes })
	r.awaitTopic(topic+" offline", topic, func(s sight) bool { return s.leader[0] == -1 })
}

func TestQuorumRecoveryRunbook(t *testing.T) {
	r := newRunbook(t)
	steps := r.steps("recovery.md", "Lost quorum", 5)
	noError(t, os.WriteFile(r.config, []byte("node.id=1\nlog.dirs="+r.node(1).dir+"\n"), 0o600))
	r.start()
	r.createTopic("orders", 2)
	r.singleReplicaTopic("on2", 2)
	r.singleReplicaTopic("on3", 3)
	r.healthy("orders")
	r.run("one\ntwo\n", "streambus produce orders -b a.example.com:9092")
	r.healthy("orders")
	r.node(1).stop() // it leaves the ISR
	r.run("missed\n", "streambus produce orders -b b.example.com:9092")
	if out, err := r.try("y\n", steps[1][0]); err == nil || !strings.Contains(out, "still running") {
		t.Fatalf("recovery beside a live quorum: %v\n%s", err, out)
	}
	r.signal(2, syscall.SIGSTOP) // unreachable, but it will continue
	r.node(3).kill9()

	plan := r.run("", steps[0]...)
	if !regexp.MustCompile(`(?s)Fenced voters: \[2 3\].*on2 +0 +all records.*orders +0 +the newest records`).MatchString(plan) {
		t.Errorf("plan:\n%s", plan)
	}
	if _, err := r.try("n\n", steps[1][0]); err == nil || r.run("", steps[0]...) != plan {
		t.Fatal("a dry run or an unconfirmed recovery has changed the metadata")
	}
	r.run("y\n", steps[1]...)
	r.serve(1, steps[2][0])
	r.signal(2, syscall.SIGCONT)
	r.awaitFailure("this voter is fenced", 2)
	r.failToStart("this voter is fenced", 3)
	r.node(1).stop()
	r.failToStart("this voter is fenced", 2, 3)
	r.node(1).start()

	noError(t, os.Rename(r.node(3).dir, r.node(3).dir+".old"))
	noError(t, os.RemoveAll(r.node(2).dir))
	r.serve(2, steps[3][0])
	r.serve(3, steps[3][0])
	r.elect("orders", 2)
	r.run("three\n", "streambus produce orders -b a.example.com:9092")
	r.awaitOutput("consume orders -e", `(?m)^one\ntwo\nthree$`)
	r.assertOffline("on2")
	r.assertOffline("on3")

	// A fenced voter's disk turns up: it brings its partition back, and truncates the record that the survivor missed.
	r.awaitOutput("cluster describe", `(?s)(\bvoter\b.*){2}`)
	r.node(3).stop()
	r.node(3).dir += ".old"
	noError(t, os.RemoveAll(filepath.Join(r.node(3).dir, "raft")))
	r.serve(3, steps[3][0]+" --set unsafe.allow.empty.metadata=true")
	r.awaitOutput("consume on3 -e", `(?m)^only$`)
	r.healthy("orders")
	r.run("", "streambus partition move orders --to 3,1,2 -b a.example.com:9092")
	r.run("", steps[4]...)
	r.awaitTopic("on2 online", "on2", func(s sight) bool { return s.leader[0] == 2 })
	r.awaitOutput("consume orders -e", `(?m)^one\ntwo\nthree$`)
}

func TestOneToThreeNodesRunbook(t *testing.T) {
	r := newRunbook(t)
	steps := r.steps("operations.md", "From one node to three", 4)
	for _, b := range r.nodes {
		b.voters = ""
	}
	r.serve(1, "streambus serve --cluster-listen 127.0.0.1:0 --set transaction.state.log.num.partitions=3")
	r.run("", "streambus topic create orders --partitions 6 --replication-factor 1 -b a.example.com:9092")
	r.run("", "streambus topic create payments -b a.example.com:9092") // grows by itself
	r.run("one\n", "streambus produce orders -b a.example.com:9092")
	_, _ = r.try("", "streambus txn describe none -b a.example.com:9092") // creates __transaction_state
	r.awaitOutput("config describe topic __transaction_state --all", `min.insync.replicas +1`)
	r.node(1).stop()

	secret := filepath.Join(t.TempDir(), "secret")
	noError(t, os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
	noError(t, os.WriteFile(r.config, []byte(strings.ReplaceAll(strings.Join(steps[0], "\n"), "/etc/streambus/cluster.secret", secret)), 0o600))
	for i, line := range steps[1] {
		r.serve(int32(i+1), line)
	}
	if !strings.Contains(r.node(3).logText(), "single replica") {
		t.Error("no warning of the single replica")
	}
	r.await("three brokers", func(s sight) bool { return len(s.brokers) == clusterNodes })
	if out, err := r.try("", "streambus topic alter orders --replication-factor 4 -b a.example.com:9092"); err == nil || !strings.Contains(out, "exceeds") {
		t.Errorf("replication factor 4: %v\n%s", err, out)
	}
	r.run("", steps[2]...)
	r.healthy("__transaction_state")
	r.awaitOutput("topic describe payments", `replication 3`)
	r.run("", steps[3]...)
	var led [clusterNodes]int
	for _, topic := range []string{"orders", "__transaction_state"} {
		r.awaitOutput("config describe topic "+topic+" --all", `min.insync.replicas +2`)
		leaders, _ := r.healthy(topic)
		for _, id := range leaders {
			led[id-1]++
		}
	}
	if slices.Min(led[:]) < 2 {
		t.Errorf("leaders per node: %v", led)
	}

	// The first node loses its disk. With its old command it must not bootstrap a second cluster.
	r.node(1).stop()
	noError(t, os.RemoveAll(r.node(1).dir))
	r.failToStart("member of an existing cluster", 1)
	r.failToStart("member of an existing cluster", 1)
	noError(t, os.RemoveAll(r.node(1).dir))
	r.serve(1, steps[1][0]+" --join b.example.com:9093")
	r.healthy("orders")
	r.awaitOutput("consume orders -e", `(?m)^one$`)
}

func TestUnmountedDiskKeepsItsPartitionOffline(t *testing.T) {
	r := newRunbook(t)
	r.start()
	r.singleReplicaTopic("on3", 3)
	b := r.node(3)
	disk := b.dir
	b.dir += ".mountpoint"
	r.restart(3)
	r.restart(3)
	r.assertOffline("on3")
	if !strings.Contains(b.logText(), "on3:0") {
		t.Error("the log does not name the offline partition")
	}
	b.dir = disk
	r.restart(3)
	r.awaitOutput("consume on3 -e", `(?m)^only$`)
}

func TestShareGroupIsDescribedWithOtherGroupTypesOff(t *testing.T) {
	r := newRunbook(t)
	r.node(1).voters = ""
	r.node(1).start()
	for _, command := range []string{
		"feature downgrade streams.version=0", "feature downgrade group.version=0", "config set group workers share.auto.offset.reset=earliest",
		"topic create jobs", "produce jobs", "consume jobs --group workers --share -n 1",
	} {
		r.run("job\n", "streambus "+command+" -b a.example.com:9092")
	}
	r.awaitOutput("group describe workers", "jobs")
}
