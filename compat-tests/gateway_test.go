package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestEveryClientFailsOverBehindGateway has matrixClients produce, consume and commit where only the gateway listener is reachable. No
// client may see an error, and no record may be lost, duplicated or reordered. As in TestRollingKillNine, a node is killed under three of
// the clients by default, and under all of them with COMPAT_FULL.
func TestEveryClientFailsOverBehindGateway(t *testing.T) {
	c := startBehindGateway(t, newNetwork(t), scenarioFlags...)
	c.net.closeAllPortsBut(gatewayPort)
	defer c.net.heal()
	if conn, err := net.DialTimeout("tcp", c.nodes[0].addr, 300*time.Millisecond); err == nil {
		conn.Close()
		t.Fatal("the ordinary listener can be reached")
	}
	var loads []*rollingLoad
	for _, of := range matrixClients(t) {
		loads = append(loads, newRollingLoad(t, c, of))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, l := range loads {
		running.Go(func() { l.run(ctx) })
	}
	for _, l := range loads {
		l.waitProgress("at first", 1)
	}
	var staying []*rollingLoad
	for _, l := range loads {
		if full || slices.Contains(loadClientNames, l.client.Name) {
			staying = append(staying, l)
			continue
		}
		close(l.enough)
		l.waitEnd()
		l.check()
	}
	c.node(2).kill9()
	for _, l := range staying {
		l.waitProgress("without node 2", 2)
		close(l.enough)
	}
	for _, l := range staying {
		l.waitEnd()
		l.check()
	}
}

func onlyInFull(t *testing.T) {
	t.Helper()
	if !full {
		t.Skip("make compat-full runs it")
	}
}

func TestEveryClientWorksThroughAGateway(t *testing.T) {
	onlyInFull(t)
	steps := &runs{all: map[string]*clientRun{}}
	everydayWork(t, startBehindGateway(t, nil, scenarioFlags...), allClients(t), steps.of)
}

func TestShareGroupFailoverBehindGateway(t *testing.T) {
	onlyInFull(t)
	workOffQueue(t, startBehindGateway(t, nil, queueFlags...))
}

func TestJavaShareConsumerThroughGateway(t *testing.T) {
	onlyInFull(t)
	needJava(t)
	shareWithJava(t, startBehindGateway(t, nil))
}

func TestStreamsGroupThroughGateway(t *testing.T) {
	onlyInFull(t)
	needJava(t)
	c, lines := startBehindGateway(t, nil), realInput(t).lines[:800]
	createTopic(t, c, "lines", clusterNodes)
	createTopic(t, c, "counts", clusterNodes)
	front := &broker{addr: c.front}
	newFeed(t, front, "lines", lines, 1)(0)
	app := newJVM(t, "the word count", withSource(t, "WordCount.java", javaArgs(t, "512m", "WordCount", c.front, t.TempDir(), "streams")))
	app.start()
	_, total := countWords(lines)
	awaitCounts(t, front, app, total)
	mustBeOfType(t, c.admin, "word-count", "streams")
}

// TestProducersSurviveFaultsBehindGateway kills a node, restarts one, and pauses one, which breaks no connection.
func TestProducersSurviveFaultsBehindGateway(t *testing.T) {
	onlyInFull(t)
	f := failoverOn(t, startBehindGateway(t, nil), failoverTimeout, spread...)
	for id := int32(1); id <= clusterNodes; id++ {
		f.settled()
		f.round("kill", time.Minute, func() { f.kill(id) })
		f.settled()
		f.round("restart", time.Minute, func() { f.c.restart(id) })
		f.settled()
		f.round("pause", time.Minute, func() {
			f.c.signal(id, syscall.SIGSTOP)
			time.Sleep(failoverSession + 2*time.Second) // the fault outlasts the session timeout
			f.c.signal(id, syscall.SIGCONT)
		})
	}
	f.end()
	f.table("kill", "restart", "pause")
}

// commandAs runs a command of the program and decodes what it prints as JSON.
func commandAs[T any](t testing.TB, bootstrap, command string) T {
	t.Helper()
	result, err := tryCommandAs[T](bootstrap, command)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func tryCommandAs[T any](bootstrap, command string) (result T, _ error) {
	cmd, errs := exec.Command(program, append(strings.Fields(command), "-b", bootstrap, "-o", "json")...), &lastText{}
	cmd.Stderr, cmd.SysProcAttr = errs, dieWithParent()
	out, err := cmd.Output()
	if err == nil {
		err = json.Unmarshal(out, &result)
	}
	if err != nil {
		err = fmt.Errorf("streambus %s: %w\n%s\n%s", command, err, errs, lastBytes(out, 2000))
	}
	return result, err
}

// TestGatewayOverhead runs `streambus bench` alternately against the brokers and through one node's gateway listener. It uses no load
// balancer, so that only the nodes' overhead is measured.
func TestGatewayOverhead(t *testing.T) {
	onlyInFull(t)
	notKafka(t)
	c, addrs := newCluster(t, nil, twoInSync...), freePorts(t, 1)
	c.nodes[0].addGateway(addrs[0], addrs[0])
	c.start()
	type result struct {
		RecordsPerSecond float64
		Latency          struct{ P50Micros int64 }
		Broker           struct{ CPUMicrosPerRecord float64 }
	}
	median := func(command string, pairs int, compare func(direct, through result) float64) float64 {
		command = fmt.Sprintf("bench %s --pid %d,%d,%d", command, c.node(1).pid(), c.node(2).pid(), c.node(3).pid())
		var all []float64
		for range pairs { // with three connections on each side
			direct := commandAs[result](t, c.bootstrap(), strings.Replace(command, "EACH", "1", 1))
			through := commandAs[result](t, addrs[0], strings.Replace(command, "EACH", "3", 1))
			t.Logf("%s: directly %+v, through the gateway %+v", command, direct, through)
			all = append(all, compare(direct, through))
		}
		slices.Sort(all)
		return all[pairs/2]
	}
	for _, topic := range []string{"bench", "small", "e2e"} {
		createTopic(t, c, topic, 6)
	}
	for _, command := range []string{"produce --bytes 100000000", "produce --topic small --batch 10 --duration 2s", "consume"} {
		share := median(command+" --connections EACH", 5, func(direct, through result) float64 { return through.RecordsPerSecond / direct.RecordsPerSecond })
		reportSpeed(t, share >= 0.5, "%s: %.2f of the direct rate (target 0.5)", command, share)
	}
	for _, command := range []string{"e2e --topic e2e --rate 1 --duration 15s", "e2e --topic e2e --rate 300 --duration 5s"} {
		later := median(command, 1, func(direct, through result) float64 {
			return float64(through.Latency.P50Micros-direct.Latency.P50Micros) / 1000
		})
		reportSpeed(t, later <= 10, "%s: %.2f ms later (target 10 ms)", command, later)
	}
}
