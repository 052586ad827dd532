// Command availability (`make availability`) injects the same faults into three StreamBus nodes and three Apache Kafka nodes, under the
// load of Kafka's Java clients. It writes a Markdown table of the seconds without writes, the seconds without reads and the records lost,
// and fails if a row misses its target or could not be measured. test/bench/README.md has the method.
//
// It needs Linux and root, but changes neither the machine's network nor its mounts: everything runs in namespaces (sandbox.go).
//
// Read rows.go (the faults) and measure.go (the steps of a row) first, then outage.go and report.go (the figures and the targets).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

type settings struct {
	rows       []row
	systems    []string // to measure; the table takes the others from the saved results
	streambus  string   // binary
	jars       string   // directory
	dir        string   // for the nodes' disks
	resultsDir string
	out        string
	table      bool
	properties string // added to those of StreamBus, one per line
}

// roleVariable tells a child process of this program what to do.
const roleVariable = "AVAILABILITY_ROLE"

const (
	roleSandbox = "sandbox"
	roleProbe   = "probe"
	roleSpin    = "spin"
)

func main() {
	log.SetFlags(log.Ltime)
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "availability:", err)
		os.Exit(1)
	}
}

func run() error {
	role := os.Getenv(roleVariable)
	switch role {
	case roleProbe:
		return runProbe(os.Args[1])
	case roleSpin:
		spin()
	}
	s, err := parseFlags()
	if err != nil {
		return err
	}
	if role == roleSandbox {
		return s.measureInSandbox()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if len(s.systems) > 0 {
		if err := s.runSandbox(ctx); err != nil {
			return err
		}
	}
	if !s.table {
		return nil
	}
	return s.report()
}

func parseFlags() (s settings, err error) {
	var names []string
	for _, r := range allRows {
		names = append(names, r.name)
	}
	rows := flag.String("rows", "", "a regular expression that selects among "+strings.Join(names, ", "))
	systems := flag.String("systems", "streambus,kafka", "the systems to measure, or none; the table takes the others from the saved results")
	flag.StringVar(&s.streambus, "streambus", "bin/streambus", "the StreamBus binary")
	flag.StringVar(&s.jars, "jars", kafkajars.DefaultDir(), "directory of Kafka's jars; filled by Maven if it is empty")
	flag.StringVar(&s.dir, "dir", os.TempDir(), "directory for the nodes' disk images")
	flag.StringVar(&s.resultsDir, "results", "bin/results/availability", "directory for the saved results, and the logs of nodes and clients")
	flag.StringVar(&s.out, "out", "-", "file for the table, which is also printed; -: no file")
	flag.BoolVar(&s.table, "table", true, "write the table and check the targets; false: only save the results")
	flag.Func("set", "a property `NAME=VALUE` of StreamBus; repeatable", func(property string) error {
		if !strings.Contains(property, "=") {
			return errors.New("want NAME=VALUE")
		}
		s.properties += property + "\n"
		return nil
	})
	flag.Parse()
	if flag.NArg() > 0 {
		return s, fmt.Errorf("unexpected argument %q", flag.Arg(0))
	}
	pattern, err := regexp.Compile(*rows)
	if err != nil {
		return s, fmt.Errorf("-rows: %w", err)
	}
	s.rows = slices.DeleteFunc(slices.Clone(allRows), func(r row) bool { return !pattern.MatchString(r.name) })
	if len(s.rows) == 0 {
		return s, fmt.Errorf("-rows %q matches none of %s", *rows, strings.Join(names, ", "))
	}
	if *systems != "none" {
		s.systems = strings.Split(*systems, ",")
	}
	for _, name := range s.systems {
		if name != streambusName && name != kafkaName {
			return s, fmt.Errorf("-systems: %q is neither %s nor %s", name, streambusName, kafkaName)
		}
	}
	s.jars, err = filepath.Abs(s.jars)
	return s, err
}

// report prints the table of the selected rows, and returns an error unless all meet their targets.
func (s settings) report() error {
	saved, err := loadResults(s.resultsDir)
	if err != nil {
		return err
	}
	text, failure := table(s.rows, saved)
	fmt.Print(text)
	if s.out == "-" {
		return failure
	}
	return errors.Join(failure, os.WriteFile(s.out, []byte(text), 0o644))
}
