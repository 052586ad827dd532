// Command ageing measures what a broker costs its disk. It writes several times the capacity of a loop device through one broker, then
// replays, replicates and deletes the old records, and reads the device's counters for each step. With -cloud it measures rates and
// latencies on a simulated cloud disk instead. It needs Linux and root, and exits with 1 if StreamBus misses a limit.
//
// `make bench-ageing` runs it. Read topics.go first, then measure.go, old_records.go and report.go.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strings"
	"syscall"

	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

type settings struct {
	streambus, jars, dir string
	rows, systems        string
	capacity             int64
	passes               int
	deletions            bool
	rate                 float64  // MB/s
	overrides            []string // properties of StreamBus
	cloud                bool
	cloudMount           string
}

// row is one run.
type row struct {
	system, fileSystem string
	batchKB            int
	skewed             bool
	flushPolicy        string // on the cloud disk
}

var (
	ageingRows = []row{
		{fileSystem: "ext4", batchKB: 1},
		{fileSystem: "ext4", batchKB: 16},
		{fileSystem: "xfs", batchKB: 16},
		{fileSystem: "ext4", batchKB: 16, skewed: true},
		{fileSystem: "ext4", batchKB: 64},
		{fileSystem: "xfs", batchKB: 64, skewed: true},
		{fileSystem: "ext4", batchKB: 250},
		{fileSystem: "xfs", batchKB: 250},
	}
	cloudRows = []row{{flushPolicy: "always"}, {flushPolicy: "adaptive"}, {flushPolicy: "interval"}, {flushPolicy: "never"}}
)

func (r row) name() string {
	switch {
	case r.flushPolicy != "":
		return r.flushPolicy
	case r.skewed:
		return fmt.Sprintf("%s-%dKB-skewed", r.fileSystem, r.batchKB)
	}
	return fmt.Sprintf("%s-%dKB-equal", r.fileSystem, r.batchKB)
}

func main() {
	var s settings
	flag.StringVar(&s.streambus, "streambus", "bin/streambus", "the StreamBus binary")
	flag.StringVar(&s.jars, "jars", kafkajars.DefaultDir(), "directory for Apache Kafka's jars")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "directory for the disk image; /dev/shm is the fastest")
	flag.StringVar(&s.rows, "rows", "", "regular expression for the rows, such as ext4-16KB-equal or xfs")
	flag.StringVar(&s.systems, "systems", streambusName+","+kafkaName, "the brokers to measure")
	flag.Int64Var(&s.capacity, "capacity", 4e9, "size of the disk in bytes")
	flag.IntVar(&s.passes, "passes", 3, "how often the capacity is written")
	flag.Float64Var(&s.rate, "rate", 100, "the highest produce rate in MB/s")
	flag.BoolVar(&s.deletions, "deletions", true, "also delete and compact records, in addition to retention")
	flag.Func("set", "a `property=value` for StreamBus; repeatable", func(property string) error {
		s.overrides = append(s.overrides, property)
		return nil
	})
	flag.BoolVar(&s.cloud, "cloud", false, "measure rates and latencies on a simulated cloud disk; the rows are flush policies")
	flag.StringVar(&s.cloudMount, "cloud-mount", "", "internal: the mount point that -cloud passes to its child process")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "ageing:", err)
		os.Exit(1)
	}
}

func (s settings) run(ctx context.Context) error {
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return errors.New("loop devices require Linux and root")
	}
	if s.passes < 3 || s.rate <= 0 {
		return errors.New("-passes must be at least 3, and -rate above 0")
	}
	rows, err := s.selectRows()
	if err != nil {
		return err
	}
	if s.cloudMount != "" {
		return s.measureCloud(ctx, rows[0])
	}
	if s.cloud {
		return s.runOnCloudDisks(ctx, rows)
	}
	var results []result
	var failures []error
	for _, r := range rows {
		res, err := s.measure(ctx, r)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			results = append(results, res)
			err = res.check()
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s %s: %w", r.system, r.name(), err))
		}
	}
	fmt.Print(table(results))
	return errors.Join(failures...)
}

func (s settings) selectRows() (rows []row, err error) {
	pattern, err := regexp.Compile(s.rows)
	if err != nil {
		return nil, fmt.Errorf("-rows: %w", err)
	}
	all := ageingRows
	if s.cloud {
		all = cloudRows
	}
	for _, r := range all {
		for system := range strings.SplitSeq(s.systems, ",") {
			if system != streambusName && system != kafkaName {
				return nil, fmt.Errorf("unknown system %q (allowed: %s, %s)", system, streambusName, kafkaName)
			}
			r.system = system
			exists := system == streambusName || !s.cloud || r.flushPolicy == "never" // which is Kafka's default
			if exists && pattern.MatchString(r.name()) {
				rows = append(rows, r)
			}
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("no row matches %q", s.rows)
	}
	return rows, nil
}
