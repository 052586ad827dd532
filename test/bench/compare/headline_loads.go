package main

// The loads of the headline.

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
	"github.com/streambus/streambus/test/bench/internal/child"
)

const (
	failoverSeconds = "Longest gap between acknowledgements, s"
	replayReads     = "Bytes read from disk per stored byte"
	laggingP99      = "p99 beside the lagging consumer, ms"
	laggingPoll     = "The consumer's time in `poll` per record, µs"
	laggingReads    = "Bytes read from disk per byte consumed"
)

// roundFunc runs one round of a load.
type roundFunc func(context.Context, *headlineRun, *system) (values, error)

type headlineLoad struct {
	name, title string
	run         roundFunc
	figures     []string // those of the manual
	allPolicies bool     // otherwise only the first and the last of -systems run it
	once        bool     // it has one pair, because its main figures do not depend on the machine's speed
	ownCluster  bool     // it runs without the systems' nodes
	// fill creates the topic that all rounds read. Without it, each round creates its own.
	fill func(context.Context, *headlineRun, *system) error
}

// headlineLoads returns the loads in the order in which they run, which is that of their importance.
func headlineLoads() []headlineLoad {
	sizes := []string{diskWritten, diskHeld, logSize, replicated}
	costs := append([]string{recordsSec, cpuRecord, diskRead}, sizes...)
	return []headlineLoad{
		{
			name: "sustained", title: "Sustained load", run: runSustained, allPolicies: true,
			figures: slices.Concat(costs, []string{producedRate, peakDiskUse, residentMB, machineIdle, othersCPU}),
		},
		{
			name: "replay", title: "Cold replay", run: runColdReplay, fill: fillForReplay, allPolicies: true,
			figures: []string{recordsSec, cpuRecord, replayReads, machineIdle},
		},
		{name: "lz4", title: "A producer with `compression.type=lz4`", run: runVariant("compression.type=lz4"), figures: costs},
		{name: "random", title: "Random values", run: runRandom, figures: costs},
		{name: "groups", title: "Five consumer groups", run: runVariant("load.groups=5"), figures: costs},
		{name: samplesLoad, title: "Sample", once: true, figures: sizes},
		{name: "perf-test", title: "Kafka's `producer-perf-test`", run: runPerfTest, figures: costs},
		{name: "librdkafka", title: "librdkafka", run: runKcat, figures: costs},
		{name: "wait", title: "A producer that waits", run: runWaitingProducer, allPolicies: true, figures: []string{recordsSec}},
		{name: "latency", title: "Latency at 10,000 records/s", run: runLatency, allPolicies: true, figures: []string{p50, p99}},
		{name: "lagging", title: "A lagging consumer", run: runLagging, once: true, figures: []string{p99, laggingP99, laggingPoll, laggingReads}},
		{name: "failover", title: "Failover after `kill -9`", run: runFailover, once: true, ownCluster: true, figures: []string{failoverSeconds}},
		{name: "idle", title: "An empty node", run: runIdle, once: true, ownCluster: true, figures: []string{residentMB}},
	}
}

func loadNames() (names []string) {
	for _, l := range headlineLoads() {
		names = append(names, l.name)
	}
	return names
}

// runIdle starts one empty node with the default properties, as `make run` does.
func runIdle(ctx context.Context, u *headlineRun, y *system) (_ values, err error) {
	alone := subjects[onKafka]
	if y.name != onKafka {
		alone = subject{command: streambusCommand("--set", "log.flush.policy="+y.policy())}
	}
	node, err := y.settings.startNew(ctx, alone)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, node.stop(err != nil)) }()
	err = pause(ctx, min(u.duration, 5*time.Second))
	if err != nil {
		return nil, err
	}
	memory, err := bench.Memory(node.PID())
	return values{residentMB: mb(memory.RSS)}, err
}

// produce runs a load of the Java producer on the system's topic.
func (u *headlineRun) produce(ctx context.Context, y *system, load stockLoad, d time.Duration, properties ...string) (values, error) {
	return u.runStock(ctx, load, y.target(), d, slices.Concat([]string{maxStreamBytes(u.streamBytes)}, properties, u.producer)...)
}

// sustain runs a stream at full speed, with all its costs.
func (u *headlineRun) sustain(ctx context.Context, y *system, d time.Duration, properties ...string) (values, error) {
	return u.withCosts(ctx, y, func() (values, error) { return u.produce(ctx, y, stockStream, d, properties...) })
}

func runSustained(ctx context.Context, u *headlineRun, y *system) (values, error) {
	return u.sustain(ctx, y, u.duration)
}

// runVariant is a shorter runSustained with a property of the client.
func runVariant(property string) roundFunc {
	return func(ctx context.Context, u *headlineRun, y *system) (values, error) {
		return u.sustain(ctx, y, u.duration*2/3, property)
	}
}

func runRandom(ctx context.Context, u *headlineRun, y *system) (values, error) {
	random := make([]byte, stockRecords*clickstream.MeanBytes)
	_, _ = rand.Read(random) // it never fails
	property, err := u.stockValues(ctx, "random", slices.Collect(slices.Chunk(random, clickstream.MeanBytes)))
	if err != nil {
		return nil, err
	}
	return runVariant(property)(ctx, u, y)
}

func runPerfTest(ctx context.Context, u *headlineRun, y *system) (values, error) {
	return u.withCosts(ctx, y, func() (values, error) { return u.produce(ctx, y, stockPerfTest, 0, maxStreamBytes(u.streamBytes*2/3)) })
}

// runKcat repeats more events than librdkafka's queue holds, because its batches are large.
func runKcat(ctx context.Context, u *headlineRun, y *system) (values, error) {
	const events = 120_000
	lines := append(bytes.Join(clickstream.Events(events), []byte("\n")), '\n')
	passes := make([]io.Reader, max(int(u.streamBytes*2/3)/len(lines), 1))
	for i := range passes {
		passes[i] = bytes.NewReader(lines)
	}
	return u.withCosts(ctx, y, func() (values, error) {
		cmd := exec.CommandContext(ctx, "kcat", "-P", "-b", y.node.place.address(0), "-t", y.topic)
		cmd.Stdin = io.MultiReader(passes...)
		cmd.Stderr = u.log
		used, err := timeOnly(func() error { return child.Run(cmd) })
		if err != nil {
			return nil, fmt.Errorf("kcat: %w", err)
		}
		records := float64(len(passes) * events)
		return values{recordCount: records, valueBytes: float64(len(passes) * (len(lines) - events)), recordsSec: records / used.elapsed.Seconds()}, nil
	})
}

// runWaitingProducer reports no costs: it writes too little to start any background work, so they would be incomplete.
func runWaitingProducer(ctx context.Context, u *headlineRun, y *system) (values, error) {
	err := y.createTopic(ctx)
	if err != nil {
		return nil, err
	}
	return u.produce(ctx, y, stockWait, u.duration/5, "linger.ms=0")
}

func runLatency(ctx context.Context, u *headlineRun, y *system) (values, error) {
	err := y.createTopic(ctx)
	if err != nil {
		return nil, err
	}
	return u.produce(ctx, y, stockPaced, u.duration/3)
}

// runLagging measures the paced producer alone, and then beside a consumer that lags by that time.
func runLagging(ctx context.Context, u *headlineRun, y *system) (values, error) {
	err := y.createTopic(ctx)
	if err != nil {
		return nil, err
	}
	v, err := u.produce(ctx, y, stockPaced, u.lag)
	if err != nil {
		return nil, err
	}
	var lagging values
	read, err := y.diskReads(func() (err error) {
		lagging, err = u.produce(ctx, y, stockLagging, u.duration*2/3)
		return err
	})
	v[laggingP99] = lagging[p99]
	v[laggingPoll] = lagging["poll micros"]
	v[laggingReads] = read / (lagging["consumed"] * clickstream.MeanBytes)
	return v, err
}

// fillForReplay restarts StreamBus, because it keeps recent records in its own memory.
func fillForReplay(ctx context.Context, u *headlineRun, y *system) error {
	err := y.createTopic(ctx)
	if err == nil {
		_, err = u.produce(ctx, y, stockStream, u.duration)
	}
	if err == nil {
		_, _, err = y.finish(ctx)
	}
	if err == nil && y.name != onKafka {
		err = y.restart(ctx)
	}
	if err == nil {
		_, err = u.runStock(ctx, stockConsume, y.target(), 0) // warms up the consumers and Kafka
	}
	return errors.Join(err, y.dropCaches(), y.awaitIdle(ctx))
}

// runColdReplay reads the topic once, from the disk.
func runColdReplay(ctx context.Context, u *headlineRun, y *system) (v values, err error) {
	records, stored, err := y.topicSize(ctx)
	if err != nil {
		return nil, err
	}
	read, err := y.diskReads(func() (err error) {
		v, err = u.withCPU(ctx, y, "consume", 0, func() (values, error) {
			return withIdleShare(func() (values, error) { return u.runStock(ctx, stockConsume, y.target(), 0) })
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	if v[recordCount] != records {
		return nil, fmt.Errorf("the consumers read %.0f of %.0f records", v[recordCount], records)
	}
	v[replayReads] = read / stored
	if v[replayReads] < 0.9 {
		return nil, fmt.Errorf("the replay was not cold: %.0f%% of the stored bytes came from the disk", 100*v[replayReads])
	}
	return v, errors.Join(y.dropCaches(), y.awaitIdle(ctx))
}

func (y *system) dropCaches() (err error) {
	syscall.Sync()
	for _, n := range y.node.nodes() {
		err = errors.Join(err, dropCaches(filepath.Join(n.place.dir, "data")))
	}
	return err
}

// diskReads returns the bytes that the nodes read from their disks during some work.
func (y *system) diskReads(work func() error) (float64, error) {
	before, err := diskReadBytes(y.node.pids())
	if err != nil {
		return 0, err
	}
	workErr := work()
	after, err := diskReadBytes(y.node.pids())
	return float64(after - before), errors.Join(workErr, err)
}

func diskReadBytes(pids []int) (total int64, _ error) {
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		if err != nil {
			return 0, err
		}
		_, rest, _ := strings.Cut(string(text), "read_bytes:")
		var bytes int64
		_, err = fmt.Sscan(rest, &bytes)
		if err != nil {
			return 0, err
		}
		total += bytes
	}
	return total, nil
}

// runFailover has test/bench/availability kill the leader of three nodes.
func runFailover(ctx context.Context, u *headlineRun, y *system) (values, error) {
	dir := filepath.Join(u.results, "failover-"+y.name)
	product := onKafka
	cmd := exec.CommandContext(ctx, u.availability, "-rows=^killed$", "-table=false", "-results="+dir, "-jars="+u.jars, "-streambus="+y.settings.streambus)
	if y.name != onKafka {
		product = "streambus"
		for _, property := range append([]string{"log.flush.policy=" + y.policy()}, y.settings.overrides.properties...) {
			cmd.Args = append(cmd.Args, "-set="+property)
		}
		cmd.Env = append(os.Environ(), y.settings.overrides.env...)
	}
	cmd.Args = append(cmd.Args, "-systems="+product)
	cmd.Stderr = u.log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	err := child.Run(cmd)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", u.availability, err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "results.json"))
	if err != nil {
		return nil, err
	}
	var saved map[string]map[string]struct {
		Error  string
		Lost   int
		Writes struct{ Ongoing bool }
		Gap    float64 `json:"longest_write_gap_seconds"`
	}
	err = json.Unmarshal(text, &saved)
	r := saved[product]["killed"]
	if err != nil || r.Error != "" || r.Lost > 0 || r.Writes.Ongoing || r.Gap == 0 {
		return nil, errors.Join(err, fmt.Errorf("the cluster did not fail over without loss: %+v", r))
	}
	return values{failoverSeconds: r.Gap}, nil
}
