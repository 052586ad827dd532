package main

// The headline: Kafka and StreamBus's flush policies in a steady state. Each system (headline_system.go) keeps one topic at its retention
// limit, so that a round pays for as much deletion and sorting as its records cause. The systems take turns in the rounds of one load after
// the other. headline_loads.go has the loads, and headline_report.go the tables.

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/bench/internal/kafkajars"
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

var publishedSystems = []string{onKafka, onAdaptive, onAlways}

const defaultLoads = "idle,wait,latency,stream,replay,failover"

type headlinePlan struct {
	loads, systems string // comma-separated
	noise          bool
	retention      int64
	producer       []string // properties
	availability   string   // binary
	racks          int
	nodeDirs       []string
}

func (h *headlinePlan) addFlags() {
	flag.StringVar(&h.loads, "headline", "", "measure these comma-separated loads in a steady state, of "+strings.Join(loadNames(), ", ")+"; default stands for "+defaultLoads)
	flag.StringVar(&h.systems, "systems", strings.Join(publishedSystems, ","), "-headline: comma-separated, of kafka, never, adaptive, always")
	flag.BoolVar(&h.noise, "noise", false, "-headline: add a second StreamBus under always, and report the difference as the noise")
	flag.Int64Var(&h.retention, "retention", 256<<20, "-headline: the bytes that the topic of the Java clients retains")
	flag.Func("producer", "-headline: a property `NAME=VALUE` of the Java producer; repeatable", appendAssignment(&h.producer))
	flag.StringVar(&h.availability, "availability", "bin/availability", "-headline: the binary that measures the failover")
	flag.IntVar(&h.racks, "racks", 3, "-headline: the racks, nodes and replicas of each system; with fewer than 3, adaptive behaves as always")
	flag.Func("node-dir", "-headline: a `directory` for one rack, instead of -dir; repeatable", func(dir string) error {
		h.nodeDirs = append(h.nodeDirs, dir)
		return nil
	})
}

// choose returns the loads in the order in which they run, and the systems.
func (h headlinePlan) choose(s settings) (loads []steadyLoad, systems []string, err error) {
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
	if s.rounds < 1 || h.racks < 1 || s.duration < time.Millisecond || h.retention < 1 || s.results == "" {
		return nil, nil, errors.New("-headline needs -results, and positive values of -rounds, -racks, -duration and -retention")
	}
	return slices.DeleteFunc(steadyLoads(), func(l steadyLoad) bool { return !slices.Contains(names, l.name) }), systems, nil
}

func (h headlinePlan) conditions(s settings) string {
	s.dir = h.nodeDirs[0]
	text := fmt.Sprintf("Medians of %s of %s beside Apache Kafka %s, on %s with as many racks and replicas, and %d MiB retained in %d partitions.\n%s",
		count(s.rounds, "round"), s.duration, kafkaVersion, count(h.racks, "node"), h.retention>>20, stockPartitions, describeRun(s))
	if len(h.producer) > 0 {
		text += " The producer ran with `" + strings.Join(h.producer, " ") + "`."
	}
	return text
}

type headlineRun struct {
	suite
	headlinePlan
	all   []*system
	saved *headlineResults
}

// headline measures the plan's loads, saves each round in -results, and writes the table.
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
	u.saved, err = resumeHeadline(s.results, h.conditions(s), systems)
	if err != nil {
		return err
	}
	u.saved.SyncMillis, err = syncMillis(h.nodeDirs[0])
	if err != nil {
		return err
	}
	for _, name := range systems {
		y := &system{name: name, disks: h.nodeDirs}
		y.settings, _ = s.forSide(name)
		y.settings.dir = h.nodeDirs[0]
		u.all = append(u.all, y)
	}
	for _, l := range loads {
		if ctx.Err() == nil {
			err = errors.Join(err, u.measureLoad(ctx, l))
		}
	}
	return errors.Join(err, ctx.Err(), u.stopAll(), s.write(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\n%s\nSaved in %s.\n", u.saved.method(), u.saved.allFigures(), s.results)
		return err
	}))
}

func (u *headlineRun) stopAll() (err error) {
	for _, y := range u.all {
		err = errors.Join(err, y.stop(false))
	}
	return errors.Join(err, u.endAll(false))
}

func (u *headlineRun) logf(format string, args ...any) {
	fmt.Fprintln(u.log, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// measureLoad runs the rounds of a load. A system that fails skips the remaining ones, and gets a new node for the next load.
func (u *headlineRun) measureLoad(ctx context.Context, l steadyLoad) (err error) {
	result := &loadResult{Rounds: map[string][]values{}, Failures: map[string]string{}}
	u.saved.Loads[l.name] = result
	fail := func(y *system, cause error) {
		if cause != nil {
			result.Failures[y.name] = cause.Error()
			u.logf("%s FAILED on %s: %v", l.name, y.name, errors.Join(cause, y.stop(true)))
		}
	}
	for i, cause := range u.prepareAll(ctx, l) {
		fail(u.all[i], cause)
	}
	rounds := u.settings.rounds
	if l.once {
		rounds = 1
	}
	for i, y := range u.all {
		if !l.once && result.Failures[y.name] == "" {
			fail(y, u.warm(ctx, l, y, i == 0))
		}
	}
	order := slices.Clone(u.all)
	for i := range rounds {
		for _, y := range order {
			if result.Failures[y.name] != "" || ctx.Err() != nil {
				continue
			}
			u.logf("%s, round %d of %d: %s", l.name, i+1, rounds, y.name)
			if l.traceable {
				fmt.Fprintln(u.log, "  to trace it:", y.tailCommand())
			}
			v, cause := u.measureRound(ctx, l, y)
			if cause == nil {
				result.Rounds[y.name] = append(result.Rounds[y.name], v)
				fmt.Fprintln(u.log, " ", showFigures(v))
			}
			fail(y, cause)
			err = errors.Join(err, u.saved.save(u.results))
		}
		slices.Reverse(order)
	}
	return errors.Join(err, u.saved.save(u.results), result.check(l))
}

// prepareAll returns an error for each system.
func (u *headlineRun) prepareAll(ctx context.Context, l steadyLoad) []error {
	errs := make([]error, len(u.all))
	if l.ownCluster {
		errs[0] = u.stopAll()
		return errs
	}
	u.logf("%s: preparing the nodes", l.name)
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for i, y := range u.all {
		errs[i] = y.prepare(ctx, l.topic(u.retention))
	}
	return errs
}

// warm runs a load without measuring it. A JVM gets the long warm-up, or a third of it after an earlier load. That is Kafka, and the
// client, which warms up on the first system.
func (u *headlineRun) warm(ctx context.Context, l steadyLoad, y *system, isFirst bool) error {
	d := u.warmUp
	if (isFirst || y.name == onKafka) && y.warm {
		d = u.plan.kafkaWarmUp / 3
	} else if isFirst || y.name == onKafka {
		d = u.plan.kafkaWarmUp
	}
	y.warm = true
	if d <= 0 {
		return nil
	}
	u.logf("%s: warming up %s for %s", l.name, y.name, d)
	ctx, cancel := context.WithTimeout(ctx, d+roundGrace)
	defer cancel()
	_, err := l.run(ctx, u, y, d)
	return err
}

// roundGrace is how much longer than its load a round may take.
const roundGrace = 3 * time.Minute

func (u *headlineRun) measureRound(ctx context.Context, l steadyLoad, y *system) (v values, err error) {
	ctx, cancel := context.WithTimeout(ctx, u.duration+roundGrace)
	defer cancel()
	u.meter = meter{enabled: true, log: u.log}
	if u.perfDir != "" && y.name != onKafka {
		u.meter.profiles = u.perfDir + "/" + l.name + "-" + y.name
	}
	defer func() { u.meter = meter{} }()
	load := func() (values, error) { return l.run(ctx, u, y, u.duration/time.Duration(max(l.shortened, 1))) }
	if l.turnsOver {
		v, err = y.node.withBackgroundWork(ctx, y.topic.name, load)
	} else {
		v, err = load()
	}
	delete(v, recordCount)
	return v, errors.Join(err, ctx.Err())
}
