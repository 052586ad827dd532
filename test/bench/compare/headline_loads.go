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
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/testing/clickstream"
	"github.com/streambus/streambus/test/bench/internal/child"
)

const (
	failoverSeconds = "seconds without writes"
	finishedRate    = "records/s until finished"
	diskReadShare   = "read from disk / consumed"
	laggingP99      = "lagging consumer: the producer's p99"
	laggingPoll     = "lagging consumer: µs in poll a record"
	laggingReads    = "lagging consumer: " + diskReadShare

	uncompressed = "none"
)

// roundFunc runs one round of a load.
type roundFunc func(context.Context, *headlineRun, *system) (values, error)

type headlineLoad struct {
	name          string
	run           roundFunc
	large         bool // it runs on the large volume
	ownCluster    bool // it has one round, without the system's nodes
	omitsBaseline bool
}

// headlineLoads returns the loads in the order in which they run. The consumers read what the last stream has left. The replay follows the
// other default loads because it restarts StreamBus.
func headlineLoads() []headlineLoad {
	loads := []headlineLoad{
		{name: "idle", run: runIdle, ownCluster: true},
		{name: "wait", run: runWaitingProducer},
		{name: "latency", run: runLatency},
		{name: "sustained", run: runSustained},
		{name: "stream", run: runStream(uncompressed)},
		{name: "sustained-large", run: runSustained, large: true},
		{name: "stream-large", run: runStream(uncompressed), large: true},
		{name: "consume", run: runConsumer(uncompressed)},
		{name: "replay", run: runColdReplay},
	}
	for _, codec := range bench.Compressions[1:] {
		loads = append(loads, headlineLoad{name: "stream-" + codec, run: runStream(codec)}, headlineLoad{name: "consume-" + codec, run: runConsumer(codec)})
	}
	return append(loads,
		headlineLoad{name: "fleet", run: runFleet},
		headlineLoad{name: "failover", run: runFailover, ownCluster: true, omitsBaseline: true})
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
	return u.runStock(ctx, load, y.target(), d, slices.Concat(properties, u.producer)...)
}

// runWaitingProducer reports no costs: it writes too little to start any background work, so they would be incomplete.
func runWaitingProducer(ctx context.Context, u *headlineRun, y *system) (values, error) {
	err := y.replaceTopic(ctx, stockPartitions, false)
	if err != nil {
		return nil, err
	}
	v, err := u.produce(ctx, y, stockWait, u.duration/5, "linger.ms=0")
	return values{recordsSec: v[recordsSec]}, err
}

// runLatency measures the paced producer alone, and then beside a consumer that lags by that time.
func runLatency(ctx context.Context, u *headlineRun, y *system) (values, error) {
	return u.withCosts(ctx, y, func() (values, error) {
		v, err := u.produce(ctx, y, stockPaced, u.lag)
		if err != nil {
			return nil, err
		}
		var lagging values
		read, err := y.diskReads(func() (err error) {
			lagging, err = u.produce(ctx, y, stockLagging, u.duration/3)
			return err
		})
		v[recordCount] += lagging[recordCount]
		v[laggingP99] = lagging[p99]
		v[laggingPoll] = lagging["poll micros"]
		v[laggingReads] = read / (max(lagging["consumed"], 1) * clickstream.MeanBytes)
		return v, err
	})
}

// stream fills the system's topic as fast as possible.
func (u *headlineRun) stream(ctx context.Context, y *system, codec string) (values, error) {
	v, err := u.produce(ctx, y, stockStream, u.duration, "compression.type="+codec, maxStreamBytes(u.streamBytes))
	y.topic.codec = codec
	y.topic.records = v[recordCount]
	return v, err
}

// runStream measures the peak rate, at which a backlog may grow.
func runStream(codec string) roundFunc {
	return func(ctx context.Context, u *headlineRun, y *system) (values, error) {
		v, err := u.withCosts(ctx, y, func() (values, error) { return u.stream(ctx, y, codec) })
		if err != nil {
			return nil, err
		}
		v[finishedRate] = v[recordCount] / (v[recordCount]/v[recordsSec] + v[finishSeconds])
		return v, nil
	}
}

// provideRecords runs a stream unless the system's topic is from one.
func (u *headlineRun) provideRecords(ctx context.Context, y *system, codec string) error {
	if y.topic.codec == codec {
		return nil
	}
	err := y.replaceTopic(ctx, stockPartitions, false)
	if err == nil {
		_, err = u.stream(ctx, y, codec)
	}
	if err == nil {
		_, _, err = y.finish(ctx)
	}
	return err
}

// runConsumer reads a stream's records repeatedly.
func runConsumer(codec string) roundFunc {
	return func(ctx context.Context, u *headlineRun, y *system) (values, error) {
		err := u.provideRecords(ctx, y, codec)
		if err != nil {
			return nil, err
		}
		return u.consume(ctx, y, u.duration)
	}
}

// consume reads the topic repeatedly, or once if d is 0.
func (u *headlineRun) consume(ctx context.Context, y *system, d time.Duration) (v values, err error) {
	used, compiling, err := u.measureNodes(ctx, y, "consume", 0, func() (err error) {
		v, err = u.runStock(ctx, stockConsume, y.target(), d)
		return err
	})
	if err != nil {
		return nil, err
	}
	if v[recordCount] < y.topic.records {
		return nil, fmt.Errorf("the consumer read %.0f of %.0f records", v[recordCount], y.topic.records)
	}
	addCPU(v, used, compiling)
	return v, nil
}

// runColdReplay reads a stream's records once, from the disk. StreamBus restarts, because it keeps recent records in its own memory.
func runColdReplay(ctx context.Context, u *headlineRun, y *system) (v values, err error) {
	err = u.provideRecords(ctx, y, uncompressed)
	if err != nil {
		return nil, err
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
	read, err := y.diskReads(func() (err error) {
		v, err = u.consume(ctx, y, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	v[diskReadShare] = read / (v[recordCount] * clickstream.MeanBytes)
	if v[diskReadShare] < 0.75 {
		return nil, fmt.Errorf("the replay was not cold: %.0f%% of it came from the disk", 100*v[diskReadShare])
	}
	return v, nil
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

// runFleet needs one leader, because its clients connect to one broker.
func runFleet(ctx context.Context, u *headlineRun, y *system) (values, error) {
	err := y.replaceTopic(ctx, fleetPartitions, true)
	if err != nil {
		return nil, err
	}
	topic := fleetTopic(y.target())
	topic.Offsets, err = y.endOffsets(ctx)
	if err != nil {
		return nil, err
	}
	var used usage
	options := u.fleetOptions(u.duration)
	options.WarmUp = 2 * u.warmUp // the cluster's own warm-up has other requests
	latencies, err := topic.Tail(ctx, options, func(work func() error) (err error) {
		var writeBack time.Duration
		used, _, err = u.measureNodes(ctx, y, "load", 0, func() error {
			err := work()
			if err == nil {
				_, writeBack, err = y.finish(ctx)
			}
			return err
		})
		used.kernel += writeBack
		return err
	})
	if err != nil {
		return nil, err
	}
	used.elapsed = u.duration
	return fleetValues(latencies, used)
}

func (y *system) endOffsets(ctx context.Context) (map[int32]int64, error) {
	admin, err := y.node.place.admin()
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	listed, err := admin.ListEndOffsets(ctx, y.topic.name())
	offsets := map[int32]int64{}
	for _, o := range listed[y.topic.name()] {
		offsets[o.Partition] = o.Offset
	}
	return offsets, errors.Join(err, listed.Error())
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
