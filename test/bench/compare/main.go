// Command compare runs StreamBus and Apache Kafka on this machine in turn, puts the same load of package bench on each, and writes a table in
// Markdown. The order is A B C, then C B A, so that a machine that gets slower affects all of them equally. With -targets (`make bench`) it
// measures the figures that StreamBus is to reach, and their references.
//
// test/bench/README.md has the method and the targets. A test runs it with the smallest sizes. Every broker is a process with its own ports,
// directory and settings; compare stops it and removes its data. Maven downloads Kafka's jars once, into a cache directory.
//
// Read this file first, then subject.go (who is compared), round.go (with what load), report.go (the table); for -targets
// suite.go (how rows are run), rows.go (which there are), targets.go (the table), interference.go (background work);
// for -growth (`make bench-growth`) growth.go; for -diskless (`make bench-diskless`) diskless.go; for -nodes (`make bench-cluster`)
// many_nodes.go; for -headline (`make bench-headline`) headline.go;
// for -transfers (`make bench-transfers`) transfers.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/system/wakeful"
	"github.com/streambus/streambus/test/bench/internal/disk"
	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

// kafkaVersion is the release that is compared with.
const kafkaVersion = kafkajars.Version

type settings struct {
	subjects  []string
	streambus string // binary
	before    string // binary of an earlier build; may be empty
	bucket    string // binary
	jars      string // directory
	dir       string
	device    string // description; may be empty
	rounds    int
	duration  time.Duration
	warmUp    time.Duration
	maxBytes  int64
	out       string
	results   string // directory of a headline run
	log       io.Writer
	identity  *identity // nil unless a subject is secure

	overrides, beforeOverrides overrides
	perfDir                    string // for profiles; may be empty

	busyMachine bool // as in tests, where a process with idle priority would starve
}

func main() {
	wakeful.Relaunch()
	s := settings{log: os.Stderr}
	plan := fullPlan
	var subjects string
	targets := flag.Bool("targets", false, "go through the figures that StreamBus is to reach; what follows marked so belongs to it")
	growth := flag.String("growth", "", "print how costs grow with the causes that this regular expression finds, of "+strings.Join(causeNames(), ", "))
	nodes := flag.String("nodes", "", "put clusters of these comma-separated sizes through faults and operations, and print the costs per node")
	flag.StringVar(&subjects, "subjects", strings.Join(subjectNames(), ","), "what to compare, of "+strings.Join(subjectNames(), ", "))
	flag.StringVar(&s.streambus, "streambus", "", "the binary; empty: built from this checkout")
	flag.StringVar(&s.before, "before", "", "-targets, -headline: the baseline's binary, to compare with instead of Kafka")
	flag.StringVar(&s.bucket, "bucket", "", "-targets: the binary of the object store; empty: built from this checkout")
	flag.StringVar(&s.jars, "jars", kafkajars.DefaultDir(), "directory of Kafka's jars; filled by Maven if it is empty")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "where the brokers keep their data while they run: the disk that is measured")
	flag.IntVar(&s.rounds, "rounds", 1, "how often all are run forth and back; -headline: pairs of each load")
	flag.DurationVar(&s.duration, "duration", 8*time.Second, "of each measured part; -targets: of a round that SIZE does not end before")
	flag.DurationVar(&s.warmUp, "warm-up", 5*time.Second, "before it; a JVM needs some; -headline: of the stream in each pass of the warm-up")
	flag.Int64Var(&s.maxBytes, "max-bytes", 4<<30, "bytes of values that one measured part writes at most")
	flag.StringVar(&plan.rows, "rows", "", "-targets: a regular expression of the rows' names; empty: all of "+strings.Join(rowNames(), ", "))
	flag.IntVar(&plan.pairs, "pairs", plan.pairs, "-targets: rounds of each side that count")
	flag.Int64Var(&plan.size, "size", plan.size, "-targets: bytes of values of a round")
	flag.BoolVar(&plan.kafka, "kafka", plan.kafka, "-targets: run Apache Kafka too")
	flag.DurationVar(&plan.kafkaWarmUp, "kafka-warm-up", plan.kafkaWarmUp, "-targets: of a row's load that Kafka has before its first round, at least")
	flag.DurationVar(&plan.rowTimeout, "row-timeout", plan.rowTimeout, "-targets: how long a row may take")
	flag.DurationVar(&plan.soak, "soak", plan.soak, "-targets: the length of a backlog row")
	ownDisk := flag.String("disk", "", "run on a new ext4 with a journal, as root: `journal` for a file in -dir, cloud for a simulated cloud disk")
	flag.StringVar(&s.device, "device", "", "a description of the device of -dir, for the report")
	flag.StringVar(&s.out, "out", "-", "file for the table; -: standard output")
	flag.StringVar(&s.results, "results", "", "-headline: the directory in which each pair is saved; a run measures only the pairs that it lacks")
	publish := flag.String("publish", "", "rewrite the headline's tables in this checkout from -results, and measure nothing")
	flag.StringVar(&s.perfDir, "perf", "", "-targets, -headline: an existing directory for perf's profiles of StreamBus in each row's last round")
	s.overrides.addFlags("", "StreamBus")
	s.beforeOverrides.addFlags("before-", "the baseline, which without -before is the same binary")
	var diskless disklessPlan
	diskless.addFlags()
	var headline headlinePlan
	headline.addFlags()
	var transfers transferPlan
	transfers.addFlags()
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "compare: unexpected argument %q\n", flag.Arg(0))
		os.Exit(2)
	}
	s.subjects = strings.Split(subjects, ",")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	switch {
	case *publish != "" && (*targets || headline.loads != "" || s.results == ""):
		err = errors.New("-publish needs -results, and excludes -targets and -headline")
	case *publish != "":
		err = publishHeadline(*publish, s.results, headline.maxDrift)
	case s.results != "" && headline.loads == "":
		err = errors.New("-results needs -headline or -publish")
	case *ownDisk != "":
		err = s.runOnDisk(ctx, disk.Kind(*ownDisk), headline)
	case headline.loads != "":
		err = s.headline(ctx, headline, plan)
	case *growth != "":
		err = s.growth(ctx, *growth, causes)
	case *nodes != "":
		err = s.manyNodes(ctx, *nodes, fullManyNodesPlan)
	case diskless.rows != "":
		err = s.diskless(ctx, diskless, plan.rowTimeout)
	case transfers.rows != "":
		err = s.transfers(ctx, transfers, diskless.minio, plan.rowTimeout)
	case *targets:
		err = s.targets(ctx, plan)
	default:
		err = run(ctx, s)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// runOnDisk runs this program again, with a new file system as its directory. For -headline that repeats until each rack has one.
func (s settings) runOnDisk(ctx context.Context, kind disk.Kind, h headlinePlan) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	command := []string{self}
	if kind == disk.Cloud {
		command = append(command, "-size=560000000") // unless given; the disk is too small for WAL files of the default size
	}
	command = slices.Concat(command, os.Args[1:], []string{"-device=" + kind.Description()})
	if h.loads == "" {
		return kind.Run(ctx, s.dir, func(mountPoint string) []string { return append(command, "-disk=", "-dir="+mountPoint) })
	}
	if len(h.nodeDirs)+1 >= h.racks {
		command = append(command, "-disk=")
	}
	return kind.Run(ctx, s.dir, func(mountPoint string) []string { return append(command, "-node-dir="+mountPoint) })
}

// run measures all subjects and writes the table.
func run(ctx context.Context, s settings) error {
	for _, name := range s.subjects {
		if _, ok := subjects[name]; !ok {
			return fmt.Errorf("unknown subject %q (known: %s)", name, strings.Join(subjectNames(), ", "))
		}
	}
	if err := s.provide(ctx); err != nil {
		return err
	}
	results := map[string][]round{}
	for i := range 2 * s.rounds {
		order := slices.Clone(s.subjects)
		if i%2 == 1 {
			slices.Reverse(order)
		}
		for _, name := range order {
			fmt.Fprintf(s.log, "round %d of %d: %s\n", i+1, 2*s.rounds, subjects[name].title)
			r, err := s.round(ctx, name)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			results[name] = append(results[name], r)
		}
	}
	return s.write(func(w io.Writer) error { return report(w, s, results) })
}

// write writes a table to standard output or to the file of -out.
func (s settings) write(table func(io.Writer) error) error {
	if s.out == "-" {
		return table(os.Stdout)
	}
	f, err := os.Create(s.out)
	if err != nil {
		return err
	}
	defer f.Close()
	return table(f)
}
