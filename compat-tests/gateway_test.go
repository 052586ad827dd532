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

// TestEveryClientPassesThroughOnePortWhileANodeDies has matrixClients produce, consume and commit where nothing but the gateway
// listener can be reached. No client may see an error, and nothing may be lost, doubled or out of order. As in TestRollingKillNine, the
// node dies under three of the clients in every run, and under all of them in full.
func TestEveryClientPassesThroughOnePortWhileANodeDies(t *testing.T) {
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

func TestShareGroupsOutliveNodesBehindAGateway(t *testing.T) {
	onlyInFull(t)
	workOffQueue(t, startBehindGateway(t, nil, queueFlags...))
}

func TestJavasShareConsumerThroughAGateway(t *testing.T) {
	onlyInFull(t)
	needJava(t)
	shareWithJava(t, startBehindGateway(t, nil))
}

func TestAStreamsGroupCountsWordsThroughAGateway(t *testing.T) {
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

// TestProducersBehindAGatewayOutliveEachFault: a node is killed, one is restarted, and one stands still, which breaks no connection.
func TestProducersBehindAGatewayOutliveEachFault(t *testing.T) {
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

// TestWhatAGatewayCosts runs `streambus bench` directly and through one node's gateway listener by turns. There is no load balancer, whose cost
// is not that of the nodes.
func TestWhatAGatewayCosts(t *testing.T) {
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
