// Command ageing measures whether a write costs more on an old file system than on a new one. It writes several times the capacity of a
// loop device through one broker, and reads the device's counters after each pass. It needs Linux and root, and exits with 1 if StreamBus
// misses a limit.
//
// `make bench-ageing` runs it. Read load.go first, then measure.go and report.go.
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

	"github.com/streambus/streambus/bench/internal/kafkajars"
)

type settings struct {
	streambus, jars, dir string
	rows, systems        string
	capacity             int64
	passes               int
	deletions            bool
	rate                 float64 // MB/s
}

// row is one run.
type row struct {
	system, fileSystem string
	batchKB            int
}

func (r row) name() string { return fmt.Sprintf("%s-%dKB", r.fileSystem, r.batchKB) }

func main() {
	var s settings
	flag.StringVar(&s.streambus, "streambus", "bin/streambus", "the StreamBus binary")
	flag.StringVar(&s.jars, "jars", kafkajars.DefaultDir(), "directory for Apache Kafka's jars")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "directory for the disk image; /dev/shm is the fastest")
	flag.StringVar(&s.rows, "rows", "", "regular expression for the rows, such as ext4-16KB or xfs")
	flag.StringVar(&s.systems, "systems", streambusName+","+kafkaName, "the brokers to measure")
	flag.Int64Var(&s.capacity, "capacity", 8e9, "size of the disk in bytes")
	flag.IntVar(&s.passes, "passes", 5, "how often the capacity is written")
	flag.Float64Var(&s.rate, "rate", 150, "the highest produce rate in MB/s")
	flag.BoolVar(&s.deletions, "deletions", true, "also delete and compact records, in addition to retention")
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
	if s.passes < 2 || s.rate <= 0 {
		return errors.New("-passes must be at least 2, and -rate above 0")
	}
	rows, err := s.selectRows()
	if err != nil {
		return err
	}
	var results []result
	var failures []error
	for _, r := range rows {
		passes, err := s.measure(ctx, r)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			res := result{r, passes}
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
	for _, fileSystem := range []string{"ext4", "xfs"} {
		for _, batchKB := range []int{250, 16, 1} {
			for system := range strings.SplitSeq(s.systems, ",") {
				if system != streambusName && system != kafkaName {
					return nil, fmt.Errorf("unknown system %q (allowed: %s, %s)", system, streambusName, kafkaName)
				}
				if r := (row{system, fileSystem, batchKB}); pattern.MatchString(r.name()) {
					rows = append(rows, r)
				}
			}
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("no row matches %q", s.rows)
	}
	return rows, nil
}
