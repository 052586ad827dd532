package log

import (
	"cmp"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/log/internal/catalog"
)

// cleaner schedules compaction by key (clean.go) on up to log.cleaner.threads workers. Each works on different logs.
//
// A pass keeps reclamation from every file with one of its runs, and that can be all WAL files. So it hurries when dead bytes accumulate
// (background.go), and the next pass waits until reclamation has caught up, for at most yieldRatio times as long as it took.
type cleaner struct {
	e          *Engine
	started    time.Time // when workers were last started; used by the rewriter's goroutine
	running    atomic.Int64
	backlog    atomic.Int64 // dirty bytes of the logs that were due at the last check
	iterations sync.RWMutex // read-locked during each iteration of a worker; Engine.Clean excludes them

	mu         sync.Mutex
	claimed    map[tp]offset // logs that are being cleaned, and the end of the runs that the pass may copy
	blocking   bool          // reclamation has skipped a file because of a claim
	yieldUntil time.Time
}

const (
	yieldRatio = 3
	// maxClaimedRuns limits the runs of the logs that a worker cleans together. Each takes memory, and the sealer's time when the copy is
	// installed. A single log may exceed it, but has about one run per file at most.
	maxClaimedRuns = 16 << 10
)

func (c *cleaner) noteBlocking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocking = true
}

func (c *cleaner) isYielding() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.e.env.Clock.Now().Before(c.yieldUntil)
}

// stopYielding is called when reclamation has found nothing to do.
func (c *cleaner) stopYielding() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.claimed) == 0 {
		c.yieldUntil = time.Time{}
	}
}

func (c *cleaner) threads() int64 { return max(c.e.tuned.cleanThreads.Load(), 1) }

// mapBytes returns one worker's share of the memory for keys.
func (c *cleaner) mapBytes() int64 {
	return cmp.Or(max(c.e.tuned.cleanMap.Load(), 0), c.e.opts.CleanMapBytes) / c.threads()
}

func (c *cleaner) interval() time.Duration {
	return cmp.Or(time.Duration(max(c.e.tuned.cleanInterval.Load(), 0)), c.e.opts.CleanInterval)
}

// startWorkers starts the workers that are not running, once in each clean interval. A worker ends when no log is due.
func (c *cleaner) startWorkers() {
	now := c.e.env.Clock.Now()
	if now.Sub(c.started) < c.interval() {
		return
	}
	c.started = now
	for range c.threads() - c.running.Load() {
		c.running.Add(1)
		c.e.rewrite.workers.Go(c.work)
	}
}

func (c *cleaner) work() {
	defer c.running.Add(-1)
	for c.e.usable() == nil && c.running.Load() <= c.threads() {
		if c.isYielding() {
			c.e.meters.cleaner.Advance()
			return
		}
		c.iterations.RLock()
		more, err := c.cleanOnce(true)
		c.iterations.RUnlock()
		if more || err != nil || len(c.claims()) == 0 { // or else an idle worker would hide one that hangs
			c.e.meters.cleaner.Finish(!isFailure(err))
		}
		if err != nil || !more {
			c.e.rewrite.report("compact by key", err)
			return
		}
	}
}

// Clean compacts by key all logs that are due. The engine also does this in the background, at every CleanInterval.
func (e *Engine) Clean() error {
	defer e.background.hurry()()
	return e.rewrite.cleaner.cleanAll()
}

// cleanAll compacts the logs that are due, while no worker runs.
func (c *cleaner) cleanAll() error {
	c.iterations.Lock()
	defer c.iterations.Unlock()
	for {
		more, err := c.cleanOnce(false)
		if err != nil || !more {
			return err
		}
	}
}

// cleanOnce cleans the dirtiest logs that are due. more is false if there were none.
func (c *cleaner) cleanOnce(background bool) (more bool, err error) {
	if err := c.e.seal.retryPending(); err != nil {
		return false, err
	}
	due, waiting, skipped := c.due(c.e.all())
	if waiting {
		if err := c.e.sealActive(); err != nil {
			return false, err
		}
		due, _, skipped = c.due(c.e.all())
	}
	backlog := int64(0)
	for i := range due {
		backlog += due[i].dirty
	}
	c.backlog.Store(backlog)
	c.e.background.cleanGrowth.observe(backlog, 0)
	if len(due) == 0 {
		return false, skipped
	}
	j := newJob(c.e, catalog.JobClean, background)
	due, err = c.claim(j, due)
	if len(due) == 0 {
		return false, cmp.Or(err, skipped)
	}
	defer c.release(due, c.e.env.Clock.Now())
	var tasks []copyTask
	for i := range due {
		some, err := j.clean(&due[i])
		if errors.Is(err, ErrCorrupt) {
			c.e.rewrite.report("compact by key", c.e.rewrite.faults.noteCorrupt(due[i].l.id, err))
			continue // noteCorrupt excludes the log from compaction
		}
		if err != nil {
			return false, err
		}
		tasks = append(tasks, some...)
	}
	sortByClass(tasks)
	return len(tasks) > 0, j.copy(tasks)
}

// claim claims a worker's share of the logs that are due, as far as they fit into a sorted file, its memory and maxClaimedRuns. It returns
// their plans. Logs that cannot be planned are skipped, which is an error only if no other is left.
func (c *cleaner) claim(j *job, due []dirtyPart) (plans []dirtyPart, skipped error) {
	e := c.e
	resume := e.rewrite.pauseRounds()
	defer resume()
	claimed := c.claims()
	var bytes, memory int64
	runs := 0
	for i := range due {
		d := &due[i]
		size := d.clean + d.dirty
		if _, busy := claimed[d.l.id]; busy || min(bytes+size, e.opts.SortedFileBytes) > e.disk.available(j.floor(d.cfg.class())) {
			continue
		}
		if len(plans) > 0 && (bytes+size > e.opts.SortedFileBytes || memory+d.mapBytes(e) > c.mapBytes() || len(plans)*int(c.threads()) >= len(due)) {
			break
		}
		d, err := c.plan(d.l)
		if d == nil {
			skipped = cmp.Or(skipped, err)
			continue
		}
		if len(plans) > 0 && runs+len(d.runs) > maxClaimedRuns {
			break
		}
		plans = append(plans, *d)
		bytes += d.clean + d.dirty
		memory += d.mapBytes(e)
		runs += len(d.runs)
	}
	if len(plans) == 0 {
		return nil, skipped
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range plans {
		d := &plans[i]
		c.claimed[d.l.id] = d.runs[len(d.runs)-1].Last + 1
	}
	return plans, nil
}

func (c *cleaner) release(parts []dirtyPart, began time.Time) {
	now := c.e.env.Clock.Now()
	c.mu.Lock()
	for i := range parts {
		delete(c.claimed, parts[i].l.id)
	}
	blocking := c.blocking
	c.blocking = false
	if blocking {
		c.yieldUntil = now.Add(yieldRatio * now.Sub(began))
	}
	c.mu.Unlock()
	if blocking {
		c.e.rewrite.resumeAll()
	}
}

func (c *cleaner) claims() map[tp]offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.claimed)
}
