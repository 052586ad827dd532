package main

// Scalability benchmarks. A cause is a dimension of scale, such as the partition count. A new broker runs each cause's steps at 1x, 10x and
// 100x, and elapsed time, CPU time and memory are recorded. Between columns, a linear cost grows 10-fold and a quadratic one 100-fold.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/internal/system/env"
)

// cause is something that a broker can have many of.
type cause struct {
	name    string
	unit    int // how many are 1 x
	command func(settings, place) *exec.Cmd
	steps   []step
}

// step is a piece of work whose costs are measured.
type step struct {
	name string
	do   func(context.Context, *trial) error
}

// trial is a broker that goes through the steps of a cause with so many.
type trial struct {
	*running
	count   int
	client  *kgo.Client
	admin   *kadm.Client
	restart func() *exec.Cmd
	open    []io.Closer // until the end of the trial
	// afterStart is firstRounds, unless all is to be shorter.
	afterStart time.Duration
}

var factors = [...]int{1, 10, 100}

// cost is that of a step: ms of time and of the broker's CPU, and the MB by which the broker's memoryInUse is above that of an empty one afterwards.
type cost [3]float64

var (
	costNames = [len(cost{})]string{"time", "CPU", "memory"}
	// costFloors are what can't be told from chance: CPU time comes in ticks of 10 ms, and buffers come and go.
	costFloors = cost{50, 50, 10}
)

// firstRounds is how long after its start a broker has begun what it does in rounds, such as compaction. That is a cost of the start. Without the wait
// it would fall into the next step of a large trial, and behind the end of a small one.
const firstRounds = 1200 * time.Millisecond

// maxGrowth is the factor that a cost may grow by for ten times the cause. What is above ten is for trees that get deeper and tables that leave the caches.
const maxGrowth = 15

// tooFast names the costs that grow faster than their cause between the last two columns.
func tooFast(costs [len(factors)]cost) (names []string) {
	for i, name := range costNames {
		if costs[2][i] > maxGrowth*max(costs[1][i], costFloors[i]) {
			names = append(names, name)
		}
	}
	return names
}

// growth writes the table. As with -targets, the error is about what could not be measured.
func (s settings) growth(ctx context.Context, names string, all []cause) error {
	wanted, err := regexp.Compile(names)
	if err != nil {
		return fmt.Errorf("causes: %w", err)
	}
	chosen := slices.DeleteFunc(slices.Clone(all), func(c cause) bool { return !wanted.MatchString(c.name) })
	if len(chosen) == 0 {
		return fmt.Errorf("unknown cause %q (allowed: %s)", names, strings.Join(causeNames(), ", "))
	}
	s.subjects = []string{"streambus"}
	if err := s.provide(ctx); err != nil {
		return err
	}
	return s.write(func(out io.Writer) (failed error) {
		w := bufio.NewWriter(out)
		fmt.Fprintf(w, "%s\n\nTime and the broker's CPU time in ms, and the MB that it uses more than an empty one afterwards, without garbage.\n\n", machine(s.dir, s.device))
		fmt.Fprintln(w, "| cause | step | 1 x | 10 x | 100 x | grows faster |\n|---|---|---|---|---|---|")
		for _, c := range chosen {
			failed = errors.Join(failed, s.writeCause(ctx, w, c), w.Flush())
		}
		return failed
	})
}

func (s settings) writeCause(ctx context.Context, w io.Writer, c cause) error {
	costs := make([][len(factors)]cost, len(c.steps))
	for column, factor := range factors {
		found, err := s.try(ctx, c, c.unit*factor)
		if err != nil {
			return fmt.Errorf("%d %s: %w", c.unit*factor, c.name, err)
		}
		for i := range found {
			costs[i][column] = found[i]
		}
	}
	title := thousands(float64(c.unit)) + " " + c.name
	for i, step := range c.steps {
		fmt.Fprintf(w, "| %s | %s |", title, step.name)
		for _, x := range costs[i] {
			fmt.Fprintf(w, " %.0f, %.0f, %.0f |", x[0], x[1], max(x[2], 0))
		}
		fmt.Fprintf(w, " %s |\n", strings.Join(tooFast(costs[i]), ", "))
		title = ""
	}
	return nil
}

// try has a new broker go through the steps.
func (s settings) try(ctx context.Context, c cause, count int) (costs []cost, err error) {
	b, err := s.startNew(ctx, subject{command: c.command})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.stop(err != nil)); syscall.Sync() }()
	t := &trial{running: b, count: count, afterStart: min(firstRounds, s.duration), restart: func() *exec.Cmd { return c.command(s, b.place) }}
	if err := t.connect(ctx); err != nil {
		return nil, err
	}
	defer t.close()
	empty, err := b.memoryInUse(ctx)
	if err != nil {
		return nil, err
	}
	for _, step := range c.steps {
		x, err := t.measure(ctx, step, empty)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", step.name, err)
		}
		costs = append(costs, x)
	}
	return costs, nil
}

func (t *trial) measure(ctx context.Context, s step, empty int64) (cost, error) {
	if s.name == readFromDisk {
		if err := emptyCache(t.place.dir); err != nil {
			return cost{}, err
		}
	}
	pid := t.PID()
	before, err := bench.CPUTime(pid)
	if err != nil {
		return cost{}, err
	}
	began := time.Now()
	if err := s.do(ctx, t); err != nil {
		return cost{}, err
	}
	took := time.Since(began)
	if t.PID() != pid {
		before, took = 0, t.Age()
		if err := pause(ctx, t.afterStart); err != nil {
			return cost{}, err
		}
	}
	after, err := t.settledCPU(ctx)
	if err != nil {
		return cost{}, err
	}
	memory, err := t.memoryInUse(ctx)
	if err != nil {
		return cost{}, err
	}
	return cost{took.Seconds() * 1e3, (after - before).Seconds() * 1e3, mb(memory - empty)}, nil
}

// memoryInUse is the broker's own memory (RssAnon) less the part of its heap that a collection finds free. That part is between nothing and as much as
// the rest, by when the last collection was, which would hide a growth or feign one. A broker with an authorizer shows its heap to no stranger: there all counts.
func (r *running) memoryInUse(ctx context.Context) (int64, error) {
	page, err := r.adminPage(ctx, "/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	defer page.Body.Close()
	heap := map[string]int64{}
	for lines := bufio.NewScanner(page.Body); lines.Scan(); {
		var name string
		var bytes int64
		if _, err := fmt.Sscanf(lines.Text(), "# Heap%s = %d", &name, &bytes); err == nil {
			heap[name] = bytes
		}
	}
	if heap["Alloc"] == 0 && page.StatusCode != http.StatusUnauthorized {
		return 0, fmt.Errorf("no heap statistics in the response %q", page.Status)
	}
	memory, err := bench.Memory(r.PID())
	return memory.Anonymous - (heap["Sys"] - heap["Released"] - heap["Alloc"]), err
}

// settledCPU is the broker's CPU time when it has come to rest: what a step leaves to do in the background is its cost, and not that of the next one.
func (t *trial) settledCPU(ctx context.Context) (used time.Duration, err error) {
	const look, tick = 100 * time.Millisecond, 10 * time.Millisecond
	for range 300 {
		before := used
		if used, err = bench.CPUTime(t.PID()); err != nil || used-before <= tick {
			break
		}
		if err = pause(ctx, look); err != nil {
			break
		}
	}
	return used, err
}

// connect returns when the broker has answered a request.
func (t *trial) connect(ctx context.Context) (err error) {
	t.client, err = t.place.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	t.admin = kadm.NewClient(t.client)
	t.admin.SetTimeoutMillis(120_000)
	_, err = t.ask(ctx, kmsg.NewPtrApiVersionsRequest())
	return err
}

// ask sends one request as it is.
func (t *trial) ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return t.client.SeedBrokers()[0].Request(ctx, req)
}

func (t *trial) close() {
	t.client.Close()
	for _, c := range t.open {
		_ = c.Close()
	}
	t.open = nil
}

// startAfterKill is a step of several causes.
var startAfterKill = step{"start after kill -9", func(ctx context.Context, t *trial) error {
	t.close()
	if err := t.Stop(ctx, os.Kill); err != nil {
		return err
	}
	if err := t.exec(ctx, t.restart()); err != nil {
		return err
	}
	return t.connect(ctx)
}}

// readFromDisk is the step that begins with nothing in the page cache. Otherwise 50 MB would come from memory and 5 GB from the disk.
const readFromDisk = "read from the disk"

func emptyCache(dir string) error {
	syscall.Sync()
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return ignoreGone(err)
		}
		f, err := env.System().FS.Open(path)
		if err != nil {
			return ignoreGone(err)
		}
		return errors.Join(f.DropCache(), f.Close())
	})
}
