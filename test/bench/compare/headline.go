package main

// The headline: StreamBus's flush policies and Kafka, with all records kept. A round writes a new topic, and ends when the nodes have finished
// the work that its records cause. The disks hold only one round, so the systems run one after the other, each with all its loads.
//
// Read headline_system.go (the clusters) next, then headline_loads.go, headline_costs.go (what a round measures), headline_sustained.go,
// headline_warm_up.go, headline_results.go (the saved rounds) and headline_report.go (the tables).

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/test/bench/internal/container"
	"github.com/streambus/streambus/test/bench/internal/disk"
	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

// The systems. All but Kafka are flush policies, which may have the prefix of the baseline.
const (
	onKafka    = "kafka"
	onNever    = "never"
	onAdaptive = "adaptive"
	onAlways   = "always"

	twinSuffix = "-again"
	// onTwin is identical to onAlways. The difference between them is the noise.
	onTwin = onAlways + twinSuffix
)

var publishedSystems = []string{onAlways, onAdaptive, onKafka}

const defaultLoads = "idle,wait,latency,sustained,stream,sustained-large,stream-large,replay,failover"

type headlinePlan struct {
	loads, systems  string // comma-separated
	noise           bool
	streamBytes     int64
	containerMiB    int64
	lag, maxWarmUp  time.Duration
	producer, kafka []string // properties
	availability    string   // binary
	racks           int
	nodeDirs        []string
}

func (h *headlinePlan) addFlags() {
	flag.StringVar(&h.loads, "headline", "", "measure these comma-separated loads with all their costs, of "+strings.Join(loadNames(), ", ")+"; default stands for "+defaultLoads)
	flag.StringVar(&h.systems, "systems", "kafka,always,adaptive", "-headline: comma-separated, of kafka, never, adaptive, always")
	flag.BoolVar(&h.noise, "noise", false, "-headline: add a second StreamBus under always, and report the difference as the noise")
	flag.Int64Var(&h.streamBytes, "stream-bytes", 1e9, "-headline: the bytes that end a round of stream before -duration; twice as many end one of sustained")
	flag.Int64Var(&h.containerMiB, "container", 4096, "-headline: the memory limit of each node in MiB, which needs root; 0: none")
	flag.DurationVar(&h.lag, "lag", time.Minute, "-headline: how long latency is measured before a consumer starts at the beginning")
	flag.DurationVar(&h.maxWarmUp, "max-warm-up", 3*time.Minute, "-headline: when a warm-up ends although a JVM is still compiling")
	flag.Func("kafka-set", "-headline: a property `NAME=VALUE` of Kafka; repeatable", appendAssignment(&h.kafka))
	flag.Func("producer", "-headline: a property `NAME=VALUE` of the Java producer; repeatable", appendAssignment(&h.producer))
	flag.StringVar(&h.availability, "availability", "bin/availability", "-headline: the binary that measures the failover")
	flag.IntVar(&h.racks, "racks", 3, "-headline: the racks, nodes and replicas of each system; with fewer than 3, adaptive behaves as always")
	flag.Func("node-dir", "-headline: a `directory` for one rack, instead of -dir; repeatable", func(dir string) error {
		h.nodeDirs = append(h.nodeDirs, dir)
		return nil
	})
}

// choose returns the loads in the order in which they run, and the systems.
func (h headlinePlan) choose(s settings) (loads []headlineLoad, systems []string, err error) {
	names := strings.Split(strings.ReplaceAll(h.loads, "default", defaultLoads), ",")
	for _, name := range names {
		if !slices.Contains(loadNames(), name) {
			return nil, nil, fmt.Errorf("unknown load %q (allowed: default, %s)", name, strings.Join(loadNames(), ", "))
		}
	}
	for name := range strings.SplitSeq(h.systems, ",") {
		if !slices.Contains([]string{onKafka, onNever, onAdaptive, onAlways}, name) || slices.Contains(systems, name) {
			return nil, nil, fmt.Errorf("unknown or repeated system %q (allowed: kafka, never, adaptive, always)", name)
		}
		systems = append(systems, name)
		if name != onKafka && s.hasBaseline() {
			systems = append(systems, earlier+name)
		}
	}
	if h.noise && !slices.Contains(systems, onAlways) {
		return nil, nil, errors.New("-noise needs always among -systems")
	}
	if h.noise {
		systems = append(systems, onTwin)
	}
	if s.rounds < 1 || h.racks < 1 || min(s.duration, h.lag) < time.Millisecond || h.streamBytes < 1e6 || h.containerMiB < 0 || s.results == "" {
		return nil, nil, errors.New("-headline needs -results, positive values of -rounds, -racks, -duration and -lag, and a megabyte of -stream-bytes")
	}
	loads = slices.DeleteFunc(headlineLoads(), func(l headlineLoad) bool { return !slices.Contains(names, l.name) })
	for _, l := range loads {
		if l.large && !s.onCloudDisk() {
			return nil, nil, fmt.Errorf("the load %s needs -disk=cloud", l.name)
		}
	}
	return loads, systems, nil
}

func (s settings) onCloudDisk() bool { return s.device == disk.Cloud.Description() }

// conditions describes everything that two rounds must share to be in one table.
func (h headlinePlan) conditions(s settings) string {
	s.dir = h.nodeDirs[0]
	limit := "no memory limit"
	if h.containerMiB > 0 {
		limit = fmt.Sprintf("a memory limit of %d MiB each", h.containerMiB)
	}
	text := fmt.Sprintf("Apache Kafka %s and StreamBus have %s with as many racks and replicas, and %s. A stream writes %.0f MB to %d partitions, in at most %s. The consumer lags by %s.\n%s",
		kafkaVersion, count(h.racks, "node"), limit, mb(h.streamBytes), stockPartitions, s.duration, h.lag, describeRun(s))
	if len(h.producer) > 0 {
		text += " The producer ran with `" + strings.Join(h.producer, " ") + "`."
	}
	if len(h.kafka) > 0 {
		text += " Kafka ran with `" + strings.Join(h.kafka, " ") + "`."
	}
	return text
}

type headlineRun struct {
	suite
	headlinePlan
	saved *headlineResults
}

// headline measures the rounds that -results lacks, saves each there, and writes the table.
func (s settings) headline(ctx context.Context, h headlinePlan, p plan) (err error) {
	loads, systems, err := h.choose(s)
	if err != nil {
		return err
	}
	if len(h.nodeDirs) == 0 {
		h.nodeDirs = slices.Repeat([]string{s.dir}, h.racks)
	}
	if len(h.nodeDirs) != h.racks {
		return errors.New("-node-dir must be given for each rack or for none")
	}
	// The binary is not installed, so that its memory is what `make run` shows.
	s.subjects = []string{"streambus"}
	err = errors.Join(kafkajars.Fetch(ctx, s.jars, s.log), s.build(ctx, "streambus", "cmd/streambus", &s.streambus))
	if err != nil {
		return err
	}
	u := &headlineRun{suite: suite{settings: s, plan: p}, headlinePlan: h}
	u.saved, err = resumeHeadline(s.results, h.conditions(s))
	if err != nil {
		return err
	}
	u.saved.SyncMillis, err = syncMillis(h.nodeDirs[0])
	if err != nil {
		return err
	}
	racks, err := h.newRacks()
	defer func() {
		for _, r := range racks {
			err = errors.Join(err, r.container.Remove())
		}
	}()
	if err != nil {
		return err
	}
	for _, name := range systems {
		y := &system{name: name, racks: racks, kafkaProperties: h.kafka}
		y.settings, _ = s.forSide(name)
		y.settings.dir = h.nodeDirs[0]
		err = errors.Join(err, u.measureSystem(ctx, y, loads))
	}
	return errors.Join(err, ctx.Err(), u.endAll(false), s.write(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\n%s\nSaved in %s.\n", u.saved.method(), u.saved.allFigures(), s.results)
		return err
	}))
}

// newRacks also returns those that it created before an error.
func (h headlinePlan) newRacks() (racks []rack, err error) {
	for _, dir := range h.nodeDirs {
		r := rack{dir: dir}
		if h.containerMiB > 0 {
			r.container, err = container.New(h.containerMiB << 20)
		}
		if err != nil {
			return racks, fmt.Errorf("create a memory cgroup (run as root, or with -container=0): %w", err)
		}
		racks = append(racks, r)
	}
	return racks, nil
}

func (u *headlineRun) logf(format string, args ...any) {
	fmt.Fprintln(u.log, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// measureSystem runs a system's missing rounds, and stops it.
func (u *headlineRun) measureSystem(ctx context.Context, y *system, loads []headlineLoad) error {
	build, err := y.build()
	if err != nil || ctx.Err() != nil {
		return err
	}
	replaced := u.saved.setBuild(y.name, build)
	if replaced {
		u.logf("%s: the binary has changed, so its saved rounds are discarded", y.name)
	}
	for _, l := range loads {
		if !l.omitsBaseline || !strings.HasPrefix(y.name, earlier) {
			err = errors.Join(err, u.measureLoad(ctx, l, y))
		}
	}
	return errors.Join(err, y.stop(false))
}

// measureLoad saves each round as it ends. A failure skips the remaining ones, and the next load gets a new cluster.
func (u *headlineRun) measureLoad(ctx context.Context, l headlineLoad, y *system) error {
	result := u.saved.load(l.name)
	rounds := u.settings.rounds
	if l.ownCluster {
		rounds = 1
	}
	for len(result.Rounds[y.name]) < rounds && ctx.Err() == nil {
		delete(result.Failures, y.name)
		var v values
		err := u.prepare(ctx, l, y)
		if err == nil {
			u.logf("%s, round %d of %d: %s", l.name, len(result.Rounds[y.name])+1, rounds, y.name)
			v, err = u.measureRound(ctx, l, y)
		}
		if ctx.Err() != nil {
			break // an interruption is not the system's failure
		}
		if err != nil {
			result.Failures[y.name] = err.Error()
			err = fmt.Errorf("%s failed on %s: %w", l.name, y.name, err)
			u.logf("%v", errors.Join(err, y.stop(true)))
			return errors.Join(err, u.saved.save(u.results))
		}
		fmt.Fprintln(u.log, " ", showFigures(v))
		result.Rounds[y.name] = append(result.Rounds[y.name], v)
		err = u.saved.save(u.results)
		if err != nil {
			return err
		}
	}
	return nil
}

// prepare gives a load its volume and a warm cluster, or else an idle machine.
func (u *headlineRun) prepare(ctx context.Context, l headlineLoad, y *system) (err error) {
	if u.onCloudDisk() {
		y.volume = disk.Small
		if l.large {
			y.volume = disk.Large
		}
		for _, r := range y.racks {
			err = errors.Join(err, y.volume.Apply(r.dir))
		}
	}
	switch {
	case err != nil:
		return err
	case l.ownCluster:
		return y.stop(false)
	case y.node != nil:
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout+u.maxWarmUp+roundGrace)
	defer cancel()
	u.logf("starting %s", y.name)
	y.releasePages = keepPagesPresent(int64(len(y.racks)) * 2 * u.streamBytes) // the page cache of the longest round
	err = y.start(ctx)
	if err != nil {
		return err
	}
	return u.warmUpSystem(ctx, y)
}

// roundGrace is how much longer than its load a round may take.
const roundGrace = 5 * time.Minute

func (u *headlineRun) measureRound(ctx context.Context, l headlineLoad, y *system) (values, error) {
	ctx, cancel := context.WithTimeout(ctx, u.duration+u.lag+roundGrace)
	defer cancel()
	u.meter = meter{enabled: true, log: u.log}
	if u.perfDir != "" && y.name != onKafka {
		u.meter.profiles = u.perfDir + "/" + l.name + "-" + y.name
	}
	v, err := l.run(ctx, u, y)
	return v, errors.Join(err, ctx.Err())
}
