package main

// The loads of the headline.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
)

const (
	// promptRetention replaces the default of five minutes on both sides.
	promptRetention = "log.retention.check.interval.ms=2000"

	residentMB      = "resident MB"
	failoverSeconds = "seconds without writes"
	diskReadShare   = "read from disk / replayed"
)

// steadyRun runs a load on a system for a time. In a warm-up, the run's meter is not enabled.
type steadyRun func(context.Context, *headlineRun, *system, time.Duration) (values, error)

type steadyLoad struct {
	name       string
	topic      func(retention int64) retainedTopic // nil with ownCluster
	run        steadyRun
	turnsOver  bool // it writes so much that retention and sorting must run in most rounds
	traceable  bool // its latency is worth tracing
	shortened  int  // divides the duration of its rounds
	once       bool // it has one round and no warm-up
	ownCluster bool // it runs without the systems' nodes
}

// steadyLoads returns the loads in the order in which they run. The waiting producer's many requests warm the
// JVMs up. The replay reads what the stream has left, and follows the other loads of its topic because it restarts StreamBus.
func steadyLoads() []steadyLoad {
	plain := stockTopic("none")
	loads := []steadyLoad{
		{name: "idle", run: runIdle, once: true, ownCluster: true},
		{name: "wait", topic: plain, run: runProducer(stockWait, "linger.ms=0"), shortened: 3},
		{name: "latency", topic: plain, run: runProducer(stockPaced), turnsOver: true, traceable: true},
		{name: "stream", topic: plain, run: runProducer(stockStream), turnsOver: true},
		{name: "consume", topic: plain, run: runConsumer},
		{name: "replay", topic: plain, run: runColdReplay},
	}
	for _, codec := range bench.Compressions[1:] {
		loads = append(loads,
			steadyLoad{name: "stream-" + codec, topic: stockTopic(codec), run: runProducer(stockStream, "compression.type="+codec), turnsOver: true},
			steadyLoad{name: "consume-" + codec, topic: stockTopic(codec), run: runConsumer})
	}
	fleet := retainedTopic{"fleet", fleetPartitions, 512 << 10, "none", true} // a consumer that lags by 15 s would lose records
	return append(loads,
		steadyLoad{name: "fleet", topic: func(int64) retainedTopic { return fleet }, run: runSteadyFleet, turnsOver: true, traceable: true},
		steadyLoad{name: "failover", run: runFailover, once: true, ownCluster: true})
}

func loadNames() (names []string) {
	for _, l := range steadyLoads() {
		names = append(names, l.name)
	}
	return names
}

type retainedTopic struct {
	name       string
	partitions int32
	retained   int64  // bytes per partition
	codec      string // of the records with which it is filled
	oneLeader  bool   // for clients that connect to one broker
}

func stockTopic(codec string) func(int64) retainedTopic {
	return func(retention int64) retainedTopic {
		return retainedTopic{"events-" + codec, stockPartitions, retention / stockPartitions, codec, false}
	}
}

// fill creates the topic and writes a little more than it retains.
func (s retainedTopic) fill(ctx context.Context, t bench.Target) (*bench.Result, error) {
	t.Configs = retentionConfigs(s.retained)
	o := replayOptions(s.codec)
	o.Target = t
	o.Records = int64(s.partitions) * replayRecords
	r, err := bench.Produce(ctx, o)
	if err != nil || r.Errors > 0 {
		return r, err
	}
	o.Records *= (s.retained + segmentBytes(s.retained)*3/4) / int64(r.BatchBytes)
	return bench.Produce(ctx, o)
}

// runIdle starts one empty node with the default properties, as `make run` does.
func runIdle(ctx context.Context, _ *headlineRun, y *system, d time.Duration) (_ values, err error) {
	alone := subjects[onKafka]
	if y.name != onKafka {
		alone = subject{command: streambusCommand("--set", "log.flush.policy="+y.policy())}
	}
	node, err := y.settings.startNew(ctx, alone)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, node.stop(err != nil)) }()
	err = pause(ctx, min(d, 5*time.Second))
	if err != nil {
		return nil, err
	}
	memory, err := bench.Memory(node.PID())
	return values{residentMB: mb(memory.RSS)}, err
}

// runProducer ends when the node has finished the sorting and the write-back that the load has caused. They count as its CPU time, and do
// not disturb the next system.
func runProducer(load stockLoad, properties ...string) steadyRun {
	return func(ctx context.Context, u *headlineRun, y *system, d time.Duration) (v values, err error) {
		var idlePeriod time.Duration
		if load == stockStream { // the others leave too little to delete to be worth the wait
			idlePeriod = u.plan.idlePeriod()
		}
		finish := y.node.andSorting
		if load == stockPaced {
			finish = y.node.andIdleSorting
		}
		used, err := u.meter.measure(ctx, "produce", y.node.pids(), idlePeriod, finish(ctx, func() (err error) {
			v, err = u.runStock(ctx, load, y.target(), d, append(properties, u.producer...)...)
			if err != nil {
				return err
			}
			v[residentMB], err = y.meanResidentMB()
			return err
		}))
		if err != nil {
			return nil, err
		}
		v[cpuRecord] = used.microsPer(int64(v[recordCount]))
		return v, nil
	}
}

// runConsumer reads the retained records repeatedly, or once if d is 0.
func runConsumer(ctx context.Context, u *headlineRun, y *system, d time.Duration) (v values, err error) {
	err = y.node.andSorting(ctx, func() error { return nil })() // the topic may just have been filled
	if err != nil {
		return nil, err
	}
	used, err := u.meter.measure(ctx, "consume", y.node.pids(), 0, func() (err error) {
		v, err = u.runStock(ctx, stockConsume, y.target(), d)
		return err
	})
	if err != nil {
		return nil, err
	}
	v[cpuRecord] = used.microsPer(int64(v[recordCount]))
	return v, nil
}

// runColdReplay reads the retained records once, from the disk. StreamBus restarts, because it keeps recent records in its own memory.
func runColdReplay(ctx context.Context, u *headlineRun, y *system, d time.Duration) (v values, err error) {
	if !u.meter.enabled {
		return runConsumer(ctx, u, y, d/2)
	}
	if y.name != onKafka {
		err = y.restart(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("restart: %w", err)
	}
	syscall.Sync()
	for _, n := range y.node.nodes() {
		err = errors.Join(err, dropCaches(filepath.Join(n.place.dir, "data")))
	}
	if err != nil {
		return nil, err
	}
	before, beforeErr := diskReadBytes(y.node.pids())
	v, err = runConsumer(ctx, u, y, 0)
	after, afterErr := diskReadBytes(y.node.pids())
	err = errors.Join(err, beforeErr, afterErr)
	if err != nil {
		return nil, err
	}
	v[diskReadShare] = float64(after-before) / (v[recordCount] * clickstream.MeanBytes)
	if v[diskReadShare] < 0.75 {
		return nil, fmt.Errorf("the replay was not cold: %.0f%% of it came from the disk", 100*v[diskReadShare])
	}
	return v, nil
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

func runSteadyFleet(ctx context.Context, u *headlineRun, y *system, d time.Duration) (values, error) {
	offsets, err := y.node.offsets(ctx, y.topic.name)
	if err != nil {
		return nil, err
	}
	topic := fleetTopic(y.target())
	topic.Offsets = offsets.end
	var used usage
	meter := u.meter.forFleet(ctx, y.target(), &used)
	latencies, err := topic.Tail(ctx, u.fleetOptions(d), func(work func() error) error {
		return meter(y.node.andIdleSorting(ctx, work))
	})
	if err != nil {
		return nil, err
	}
	used.elapsed = d
	return fleetValues(latencies, used)
}

// runFailover has bench/availability kill the leader of three nodes.
func runFailover(ctx context.Context, u *headlineRun, y *system, _ time.Duration) (values, error) {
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
	err := cmd.Run()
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

// deletedShare is the ratio of the records that retention deleted in a round to those that it wrote.
const deletedShare = "deleted / written"

// withBackgroundWork adds the evidence of retention and sorting to the figures of a load.
func (r *running) withBackgroundWork(ctx context.Context, topic string, load func() (values, error)) (v values, err error) {
	before, err := r.offsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	run := func() (err error) {
		v, err = load()
		return err
	}
	var shares values
	if r.isKafka() {
		err = run()
	} else {
		shares, err = r.turnover(ctx, run)
	}
	if err != nil {
		return nil, err
	}
	after, err := r.offsets(ctx, topic)
	v[deletedShare] = float64(sum(after.start)-sum(before.start)) / float64(max(sum(after.end)-sum(before.end), 1))
	if shares != nil {
		v[sortedShare] = shares[sortedShare]
	}
	return v, err
}

func (r *running) isKafka() bool { return r.Args()[0] == "java" }

// logOffsets are the log start offsets and the high watermarks of a topic, by partition.
type logOffsets struct{ start, end map[int32]int64 }

func (r *running) offsets(ctx context.Context, topic string) (logOffsets, error) {
	admin, err := r.place.admin()
	if err != nil {
		return logOffsets{}, err
	}
	defer admin.Close()
	byPartition := func(listed kadm.ListedOffsets, err error) (map[int32]int64, error) {
		offsets := map[int32]int64{}
		listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
		return offsets, errors.Join(err, listed.Error())
	}
	start, startErr := byPartition(admin.ListStartOffsets(ctx, topic))
	end, endErr := byPartition(admin.ListEndOffsets(ctx, topic))
	return logOffsets{start, end}, errors.Join(startErr, endErr)
}

func sum(offsets map[int32]int64) (total int64) {
	for _, offset := range offsets {
		total += offset
	}
	return total
}

// andSorting extends a load until StreamBus has no sorting step left. A throttled step may use so little CPU that the node appears idle.
func (r *running) andSorting(ctx context.Context, load func() error) func() error {
	return func() error {
		if err := load(); err != nil || r.isKafka() {
			return err
		}
		for _, n := range r.nodes() {
			if err := n.awaitSorting(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// sortIdleTime is when an idle StreamBus has begun to sort the WAL files that were too few for a step.
const sortIdleTime = 12 * time.Second

// andIdleSorting also waits for that sorting. It runs at full speed on the shared disks, so it would decide the next system's p99.
func (r *running) andIdleSorting(ctx context.Context, load func() error) func() error {
	return r.andSorting(ctx, func() error {
		err := load()
		if err != nil || r.isKafka() {
			return err
		}
		return pause(ctx, sortIdleTime)
	})
}

func (r *running) awaitSorting(ctx context.Context) error {
	for {
		if backlog, err := r.metric(ctx, "streambus_log_sort_backlog_bytes"); err != nil || backlog == 0 {
			return err
		}
		if err := pause(ctx, 250*time.Millisecond); err != nil { // each request costs the node CPU
			return err
		}
	}
}
