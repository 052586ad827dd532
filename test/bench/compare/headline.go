package main

// The headline: StreamBus's flush policies and Kafka, with all records kept. A round writes a new topic, and ends when the nodes have finished
// the work that its records cause. The systems are up together, and take turns on the same volumes.
//
// Read headline_pairs.go (the warm-up and the turns) next, then headline_system.go (the clusters), headline_loads.go, headline_costs.go (what a
// round measures), headline_samples.go, headline_results.go (the saved pairs) and headline_report.go (the tables).

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/test/bench/internal/disk"
	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

// The systems. All but Kafka are flush policies, which may have the prefix of the baseline.
const (
	onKafka    = "kafka"
	onNever    = "never"
	onAdaptive = "adaptive"
	onAlways   = "always"

	publishedSystems = "always,adaptive,kafka"
	baselineSystems  = "always,earlier-always"
	baselineLoads    = "lz4,random,groups,wait"
)

type headlinePlan struct {
	loads, systems  string // comma-separated
	samples         []string
	streamBytes     int64
	containerMiB    int64
	lag             time.Duration
	maxWarmUp       time.Duration
	repeatTime      time.Duration
	maxDrift        float64
	producer, kafka []string // properties
	availability    string   // binary
	racks           int
	nodeDirs        []string
}

func (h *headlinePlan) addFlags() {
	flag.StringVar(&h.loads, "headline", "", "measure these comma-separated loads, of "+strings.Join(loadNames(), ", ")+"; default stands for all, or with a baseline for "+baselineLoads)
	flag.StringVar(&h.systems, "systems", "", "-headline: comma-separated, of kafka, never, adaptive, always, and those policies after "+earlier+
		"; ratios are to the last; empty: "+publishedSystems+", or with a baseline "+baselineSystems)
	flag.Func("samples", "-headline: comma-separated `files` for the load samples, each with one record per line or, as *.avro, an Avro container", func(list string) error {
		h.samples = strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
		return nil
	})
	flag.Int64Var(&h.streamBytes, "stream-bytes", 1.2e9, "-headline: the bytes of values that end a round before -duration")
	flag.Int64Var(&h.containerMiB, "container", 4096, "-headline: the memory limit of each node in MiB, which needs root; 0: none")
	flag.DurationVar(&h.lag, "lag", time.Minute, "-headline: how far the lagging consumer is behind")
	flag.DurationVar(&h.maxWarmUp, "max-warm-up", 150*time.Second, "-headline: when a system's warm-up ends although its rate still rises")
	flag.DurationVar(&h.repeatTime, "repeat-time", 3*time.Minute, "-headline: discarded pairs are repeated until they have taken this long in total")
	flag.Float64Var(&h.maxDrift, "max-drift", 0.15, "-headline, -publish: a pair is discarded if the calibration load's time changes by more than this share")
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
	defaultLoads, defaultSystems := strings.Join(loadNames(), ","), publishedSystems
	if s.hasBaseline() {
		defaultLoads, defaultSystems = baselineLoads, baselineSystems
	}
	names := strings.Split(strings.ReplaceAll(h.loads, "default", defaultLoads), ",")
	for _, name := range names {
		if !slices.Contains(loadNames(), name) {
			return nil, nil, fmt.Errorf("unknown load %q (allowed: default, %s)", name, strings.Join(loadNames(), ", "))
		}
	}
	if slices.Contains(names, samplesLoad) && len(h.samples) == 0 {
		return nil, nil, errors.New("the load samples needs -samples; test/bench/README.md names public files")
	}
	list := cmp.Or(h.systems, defaultSystems)
	for name := range strings.SplitSeq(list, ",") {
		known := name == onKafka || slices.Contains([]string{onNever, onAdaptive, onAlways}, strings.TrimPrefix(name, earlier))
		if !known || slices.Contains(systems, name) {
			return nil, nil, fmt.Errorf("unknown or repeated system %q (allowed: kafka, and never, adaptive or always with or without %s)", name, earlier)
		}
		systems = append(systems, name)
	}
	if strings.Contains(list, earlier) != s.hasBaseline() {
		return nil, nil, fmt.Errorf("-systems must have a name with %s exactly if there is a baseline (-before)", earlier)
	}
	if s.rounds < 1 || h.racks < 1 || min(s.duration, h.lag) < time.Millisecond || h.streamBytes < 1e6 || h.containerMiB < 0 || s.results == "" {
		return nil, nil, errors.New("-headline needs -results, positive values of -rounds, -racks, -duration and -lag, and a megabyte of -stream-bytes")
	}
	for _, l := range headlineLoads() {
		switch {
		case !slices.Contains(names, l.name):
		case l.name == samplesLoad:
			samples, err := sampleLoads(l, h.samples)
			if err != nil {
				return nil, nil, err
			}
			loads = append(loads, samples...)
		default:
			loads = append(loads, l)
		}
	}
	return loads, systems, nil
}

func (s settings) onCloudDisk() bool { return s.device == disk.Cloud.Description() }

// conditions describes everything but the programs that two pairs must share to be in one table.
func (h headlinePlan) conditions(s settings) string {
	s.dir = h.nodeDirs[0]
	limit := "no memory limit"
	if h.containerMiB > 0 {
		limit = fmt.Sprintf("a memory limit of %d MiB each", h.containerMiB)
	}
	text := fmt.Sprintf("Apache Kafka %s and StreamBus have %s with as many racks and replicas, and %s. A round writes to %d partitions for at most %s or %.0f MB. The consumer lags by %s.\n%s",
		kafkaVersion, count(h.racks, "node"), limit, stockPartitions, s.duration, mb(h.streamBytes), h.lag, describeRun(s))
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
	saved        *headlineResults
	clusters     []*system // in the order of -systems
	calibrate    func() time.Duration
	repeated     time.Duration // what the repeated pairs have taken
	releasePages func()        // of keepPagesPresent
}

// headline measures the pairs that -results lacks, saves each there, and writes the table.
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
	u := &headlineRun{suite: suite{settings: s, plan: p}, headlinePlan: h, calibrate: calibrate, releasePages: func() {}}
	defer func() {
		for _, y := range u.clusters {
			err = errors.Join(err, y.remove())
		}
		err = errors.Join(err, u.endAll(false))
	}()
	wanted := headlineResults{Conditions: h.conditions(s), Systems: systems, maxDrift: h.maxDrift}
	for _, name := range systems {
		y, err := h.newSystem(s, name)
		if err != nil {
			return err
		}
		u.clusters = append(u.clusters, y)
		wanted.Builds = append(wanted.Builds, y.build)
	}
	wanted.SyncMillis, err = syncMillis(h.nodeDirs[0])
	if err != nil {
		return err
	}
	u.saved, err = resumeHeadline(s.results, wanted)
	if err != nil {
		return err
	}
	for _, l := range loads {
		if ctx.Err() != nil {
			break
		}
		began := time.Now()
		err = errors.Join(err, u.measureLoad(ctx, l))
		u.logf("%s took %s", l.name, time.Since(began).Round(time.Second))
	}
	return errors.Join(err, ctx.Err(), s.write(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s%s\nSaved in %s.\n", u.saved.method(), u.saved.allFigures(), s.results)
		return err
	}))
}

func (u *headlineRun) logf(format string, args ...any) {
	fmt.Fprintln(u.log, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
