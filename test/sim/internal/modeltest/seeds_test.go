package modeltest

import (
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/planted"
)

var (
	firstSeed    = flag.Uint64("seed", 0, "first seed of TestRandomSeeds; 0 picks one")
	duration     = flag.Duration("duration", 0, "how long TestRandomSeeds starts new seeds")
	workers      = flag.Int("workers", 1, "seeds that TestRandomSeeds runs at a time")
	keepGoing    = flag.Bool("keep-going", false, "continue with the next seed after a failure")
	checkMemory  = flag.Bool("memory", true, "run the memory check, which takes about half of a seed's CPU time")
	onlyRecovery = flag.Bool("recovery", false, "run only the seeds with tiering, backups or links")
	onlyIceberg  = flag.Bool("iceberg", false, "run only the seeds with Iceberg topics")
	onlyDiskless = flag.Bool("diskless", false, "run only the seeds with diskless topics")
	onlyLiveness = flag.Bool("liveness", false, "run only the seeds with a liveness phase")
	plantedBug   = flag.Int("planted", 0, "number of the bug in internal/testing/planted that TestPlan injects; needs -tags=plantedbugs")
	planFile     = flag.String("plan", "", "file with the operations for TestPlan")
	waitTimeout  = flag.Duration("wait", 2*time.Minute, "how long the cluster may take to reach an expected state")
	minimiseTime = flag.Duration("minimise", 2*time.Minute, "time limit for minimising a failing plan")
)

func TestMain(m *testing.M) {
	invariants.Enabled = true
	m.Run()
}

// fixedSeeds together contain every kind of operation on a single cluster.
var fixedSeeds = []uint64{65, 226, 378}

func TestFixedSeeds(t *testing.T) {
	t.Parallel()
	used := map[string]bool{}
	for _, seed := range fixedSeeds {
		p := generatePlan(seed)
		for _, op := range p {
			used[nameOf(op)] = true
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			testPlan(t, p, *checkMemory && seed == fixedSeeds[0])
		})
	}
	for _, k := range basicOperations {
		if name := nameOf(k.prototype); !used[name] {
			t.Errorf("no fixed seed contains %s: add one that does", name)
		}
	}
}

func TestPaddedBatchesArePacked(t *testing.T) {
	t.Parallel()
	r := newRun(t, nil)
	p := r.partition(target{})
	for range 3 {
		r.writePlain(p, "a", nil)
	}
	r.read(p, readUncommitted, readOptions{})
	dirs, err := r.describeLogDirs(broker(nodeIDs[0]))
	r.must("log directories are described", err)
	for _, dir := range dirs {
		for _, topic := range dir.Topics {
			if size := topic.Partitions[0].Size; topic.Topic == p.name && size > 0 && size < int64(len(packablePadding)) {
				return
			}
		}
	}
	t.Errorf("the padding is stored: %+v", dirs)
}

// shortPlan is the only plan in testdata that runs with -short, because each starts a cluster.
const shortPlan = "diskless.plan"

func TestDisklessPlan(t *testing.T) {
	t.Parallel()
	if f := execute(t, readPlan(t, filepath.Join("testdata", shortPlan)), *waitTimeout, false); f != nil {
		t.Error(f.output)
	}
}

// TestRegressions runs the minimised plans of fixed faults.
func TestRegressions(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster for each plan")
	}
	t.Parallel()
	files, err := os.ReadDir("testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if file.Name() == shortPlan {
			continue
		}
		t.Run(file.Name(), func(t *testing.T) {
			t.Parallel()
			if f := execute(t, readPlan(t, filepath.Join("testdata", file.Name())), *waitTimeout, false); f != nil {
				t.Error(f.output)
			}
		})
	}
}

// Seeds with recovery or disk operations take too long for TestFixedSeeds.
func TestRegressionsCoverRecoveryOperations(t *testing.T) {
	t.Parallel()
	var all plan
	files, _ := filepath.Glob("testdata/*.plan") // the pattern is valid
	for _, file := range files {
		all = append(all, readPlan(t, file)...)
	}
	for _, k := range slices.Concat(recoveryOperations, diskOperations, snapshotOperations, delayOperations, icebergOperations, uncleanOperations,
		flushOperations, disklessOperations, lateOperations, rejectionOperations, directoryOperations) {
		if all.count([]operationKind{k}) == 0 {
			t.Errorf("no plan in testdata contains %s", nameOf(k.prototype))
		}
	}
}

func TestRandomSeeds(t *testing.T) {
	if *duration == 0 && *firstSeed == 0 {
		t.Skip("needs -duration or -seed; see `make model`")
	}
	first := *firstSeed
	if first == 0 {
		first = 1 + rand.Uint64N(1e9)
	}
	deadline := time.Now().Add(*duration)
	var next, started atomic.Uint64
	var wg sync.WaitGroup
	for range *workers {
		wg.Go(func() {
			for more := true; more; more = time.Now().Before(deadline) && (*keepGoing || !t.Failed()) {
				seed := first + next.Add(1) - 1
				if *onlyRecovery && !hasRecovery(seed) || *onlyIceberg && !hasIceberg(seed) || *onlyLiveness && !hasLiveness(seed) ||
					*onlyDiskless && !hasDiskless(seed) {
					continue
				}
				started.Add(1)
				t.Run(fmt.Sprint(seed), func(t *testing.T) { testPlan(t, generatePlan(seed), *checkMemory) })
			}
		})
	}
	wg.Wait()
	t.Logf("ran %d seeds, starting at %d", started.Load(), first)
}

// TestPlan runs one plan against a cluster in this process.
func TestPlan(t *testing.T) {
	if *planFile == "" {
		t.Skip("needs -plan; see `make model`")
	}
	p := readPlan(t, *planFile)
	log.SetFlags(log.Lmicroseconds)
	debug.SetGCPercent(400)
	planted.Choose(planted.Bug(*plantedBug))
	r := newRun(t, p)
	for _, op := range p {
		r.log.Info(stepPrefix + format(op))
		op.apply(r)
	}
	r.finalChecks()
}

func readPlan(t *testing.T, path string) plan {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p, err := parsePlan(string(text))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return p
}

// testPlan runs a plan, and minimises it if it fails.
func testPlan(t *testing.T, p plan, memory bool) {
	first := execute(t, p, *waitTimeout, memory)
	if first == nil {
		return
	}
	t.Errorf("check %q failed:\n%s", first.check, first.output)
	deadline := time.Now().Add(*minimiseTime)
	wait := min(*waitTimeout, 10*time.Second)
	if p[:first.steps].count(hostOperations) > 0 {
		wait = *waitTimeout // a liveness phase waits for several of the cluster's timeouts
	}
	shortest := minimise(p[:first.steps], deadline, func(p plan) bool {
		f := execute(t, p, wait, first.check == memoryCheck)
		return f != nil && f.check == first.check
	})
	t.Logf("minimised from %d to %d operations; save them and run `make model PLAN=file`:\n%s", len(p), len(shortest), shortest)
}

type failure struct {
	check  string
	steps  int // operations that were started
	output string
}

const stepPrefix = "operation: "

var violationPattern = regexp.MustCompile(`VIOLATION \[(.*?)\]`)

// execute runs TestPlan in a child process, and returns nil if it passes. With a process for each plan, a broker's panic can be minimised
// like any other failure, and the memory check sees only one cluster.
func execute(t *testing.T, p plan, wait time.Duration, memory bool, flags ...string) *failure {
	path := filepath.Join(t.TempDir(), "plan")
	if err := os.WriteFile(path, []byte(p.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	timeout := 2*time.Minute + 3*wait + time.Duration(p.count(recoveryOperations)+2*p.count(hostOperations))*time.Minute
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestPlan$", "-test.timeout="+timeout.String(),
		"-plan="+path, "-wait="+wait.String(), fmt.Sprint("-memory=", memory))
	child.Args = append(child.Args, flags...)
	child.Env = append(os.Environ(), "TMPDIR="+filepath.Dir(path)) // a failed child leaves its files
	output, err := child.CombinedOutput()
	if err == nil {
		return nil
	}
	f := &failure{check: "process exits cleanly", output: fmt.Sprintf("%s%v", output, err)}
	f.steps = min(strings.Count(f.output, stepPrefix), len(p))
	if match := violationPattern.FindStringSubmatch(f.output); match != nil {
		f.check = match[1]
	}
	return f
}
