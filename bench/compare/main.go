// Command compare runs StreamBus and Apache Kafka on this machine in turn, puts the same load of package bench on each, and writes a table in
// Markdown. The order is A B C, then C B A, so that a machine that gets slower affects all of them equally. With -targets (`make bench`) it
// measures the figures that StreamBus is to reach, and their references.
//
// bench/README.md has the method and the targets. A test runs it with the smallest sizes. Every broker is a process with its own ports,
// directory and settings; compare stops it and removes its data. Maven downloads Kafka's jars once, into a cache directory.
//
// Read this file first, then subject.go (who is compared), round.go (with what load), report.go (the table); for -targets
// suite.go (how rows are run), rows.go (which there are), targets.go (the table), interference.go (background work), headline.go (the manual);
// for -growth (`make bench-growth`) growth.go; for -diskless (`make bench-diskless`) diskless.go; for -nodes (`make bench-cluster`)
// many_nodes.go; for -everyday (`make bench-everyday`) everyday.go;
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

	"github.com/streambus/streambus/bench/internal/disk"
	"github.com/streambus/streambus/bench/internal/kafkajars"
	"github.com/streambus/streambus/internal/wakeful"
)

// kafkaVersion is the release that is compared with.
const kafkaVersion = kafkajars.Version

type settings struct {
	subjects  []string
	streambus string // binary
	before    string // binary of an earlier build; may be empty
	ceiling   string // binary
	jars      string // directory
	dir       string
	device    string // description; may be empty
	rounds    int
	duration  time.Duration
	warmUp    time.Duration
	maxBytes  int64
	out       string
	results   string // directory for each row's result; may be empty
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
	flag.StringVar(&s.before, "before", "", "-targets: the baseline's binary, to compare with instead of Kafka and the ceilings")
	flag.StringVar(&s.ceiling, "ceiling", "", "-targets: the ceiling's binary; empty: built from this checkout")
	flag.StringVar(&s.jars, "jars", kafkajars.DefaultDir(), "directory of Kafka's jars; filled by Maven if it is empty")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "where the brokers keep their data while they run: the disk that is measured")
	flag.IntVar(&s.rounds, "rounds", 1, "how often all are run forth and back")
	flag.DurationVar(&s.duration, "duration", 8*time.Second, "of each measured part; -targets: of a round that SIZE does not end before")
	flag.DurationVar(&s.warmUp, "warm-up", 5*time.Second, "before it; a JVM needs some")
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
	flag.StringVar(&s.results, "results", "", "-targets: a directory in which each row's result is saved")
	checkout := flag.String("headline", "", "rewrite the published figures of the sustained rows, or of -everyday, in this checkout from -results, and measure nothing")
	flag.StringVar(&s.perfDir, "perf", "", "-targets: an existing directory for perf's profiles of StreamBus in each row's last round")
	s.overrides.addFlags("", "StreamBus")
	s.beforeOverrides.addFlags("before-", "the baseline, which without -before is the same binary")
	var diskless disklessPlan
	diskless.addFlags()
	var everyday everydayPlan
	everyday.addFlags()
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
	case *checkout != "" && (*targets || s.results == ""):
		err = errors.New("-headline needs -results, and excludes -targets")
	case *checkout != "" && everyday.rows != "":
		err = publishEveryday(*checkout, s.results)
	case *checkout != "":
		err = publishHeadline(*checkout, s.results)
	case *ownDisk != "":
		err = runOnDisk(ctx, disk.Kind(*ownDisk), s.dir, everyday)
	case everyday.rows != "":
		err = s.everyday(ctx, everyday, plan)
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

// runOnDisk runs this program again, with a new file system as its directory. For -everyday that repeats until each node has one.
func runOnDisk(ctx context.Context, kind disk.Kind, parent string, everyday everydayPlan) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	command := []string{self}
	if kind == disk.Cloud {
		command = append(command, "-size=560000000") // unless given; the disk is too small for WAL files of the default size
	}
	perNode := everyday.rows != ""
	return kind.Run(ctx, parent, perNode, func(mountPoint string) []string {
		args := slices.Concat(command, os.Args[1:], []string{"-device=" + kind.Description()})
		if perNode {
			args = append(args, "-node-dir="+mountPoint)
		}
		if perNode && len(everyday.nodeDirs)+1 < everyday.nodes {
			return args
		}
		return append(args, "-disk=", "-dir="+mountPoint)
	})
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
