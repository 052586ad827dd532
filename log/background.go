package log

// Background work
//
// Everything that reads, writes or frees much data apart from appends and fetches is a task of the directory's
// iosched.Scheduler, which keeps it from delaying the WAL's syncs. A task yields to producers until it falls behind. This
// file defines what that means for each task:
//
//	task        work                                        full speed when
//	copying     reclamation, erasure                        it is behind (backlogGrowth, spacePressure), or a deletion deadline is near
//	sorting     sorting, merging                            it is slower than the producers, and they leave bandwidth (sort_pace.go)
//	cleaning    compaction by key                           it is behind, or reclamation is because of it
//	sealing     seals, commits of sorted files              the next WAL file is a quarter full
//	index       Pebble's compactions                        L0 has maxIndexSublevels
//	removal     unlinking files                             maxRemovalBacklog waits to be freed
//	reading     Read.Background: tiers, backup, checks      it reads slower than producers write
//	zeroing     spares for the next WAL file                the active file fills faster (wal_zeroer.go)
//	unhurried   scrubbing                                   never
//
// All but the last two also run at full speed when the disk is nearly full, and while a caller waits for Engine.Compact,
// Clean or Retain. Copying and sorting can use several processors: each runs a job for each maxBacklogGrowth by which it is behind,
// and all of Options.CopyJobs for a near deadline or a waiting caller.

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/iosched"
)

const (
	// maxBacklogGrowth is small enough that sorting still finds its input in memory. From the disk it would be slower.
	maxBacklogGrowth = 1 << 30
	// maxBacklogJump is the most that one observation adds to a backlog's growth, unless producers have written more. A
	// single event, such as the deletion of a large topic, causes much work but no hurry.
	maxBacklogJump = maxBacklogGrowth / 4
	maxBacklog     = 256 << 30
	// Copying is also behind if the dead bytes that it should have freed reach this fraction of the free space above the reserve.
	headroomPerExcess = 16
	// A step that takes longer than usualStepTime delays other steps, for example the compaction of an internal topic.
	usualStepTime     = time.Minute
	maxStepTime       = 10 * time.Minute
	minIndexSublevels = 4
	maxIndexSublevels = 12
	maxRemovalBacklog = 64 << 30
	maxReadDeficit    = 64 << 20
	// readsPerByte is how often background readers may need each appended byte. An upload reads it three times.
	readsPerByte = 4
)

// background holds the tasks of an engine.
type background struct {
	e         *Engine
	scheduler *iosched.Scheduler

	copying, cleaning, sealing, index, removal, reading, unhurried *iosched.Task
	// sorting only admits parallel steps. Each step has a task of its own.
	sorting *iosched.Task

	waiters                 atomic.Int32 // callers of Engine.Compact, Clean and Retain
	copyGrowth, cleanGrowth backlogGrowth
	sortGrowth              backlogGrowth
	deadlineNear            atomic.Bool  // deleted records are close to Options.DeletionDeadline
	purgeBlocked            atomic.Bool  // a step of sorting has a file that is due for a purge
	headerBytes             atomic.Int64 // that sorting would free, as of the last maintenance
	indexSublevels          atomic.Int32 // as of the last change of the index
	excessDead              atomic.Int64 // catalog.Picker.DueBytes as of the last maintenance
	blockedDead             atomic.Int64 // likewise, those that would be due if no file were postponed
	removalBacklog          atomic.Int64
	readDeficit             atomic.Int64 // see backgroundSpan.ReadAt
}

func (b *background) init(e *Engine) {
	b.e = e
	clock := env.RunningClock(e.env.Clock)
	b.copyGrowth = backlogGrowth{clock: clock, jobs: e.opts.CopyJobs}
	b.sortGrowth = backlogGrowth{clock: clock, jobs: e.opts.CopyJobs}
	b.cleanGrowth = backlogGrowth{clock: clock, jobs: 1}
	b.scheduler = iosched.New(clock, e.counts.appendedBytes.Load)
	b.copying = b.newTask(b.copyPressure)
	b.sorting = b.newTask(b.sortGrowth.pressure)
	b.cleaning = b.newTask(b.cleanPressure)
	b.sealing = b.newTask(b.sealPressure)
	b.index = b.newTask(func() float64 {
		return max(float64(b.indexSublevels.Load()-minIndexSublevels)/(maxIndexSublevels-minIndexSublevels), b.jobPressure())
	})
	b.removal = b.newTask(func() float64 {
		return max(float64(b.removalBacklog.Load())/maxRemovalBacklog, b.jobPressure())
	})
	b.reading = b.newTask(func() float64 { return float64(b.readDeficit.Load()) / maxReadDeficit })
	b.unhurried = b.scheduler.NewTask(func() float64 { return 0 })
}

func (b *background) newTask(pressure func() float64) *iosched.Task {
	return b.scheduler.NewTask(func() float64 {
		switch {
		case b.waiters.Load() > 0:
			return iosched.Urgent
		case b.e.disk.low.Load():
			return 1
		}
		return pressure()
	})
}

// hurry runs the tasks at full speed until done is called.
func (b *background) hurry() (done func()) {
	b.waiters.Add(1)
	return func() { b.waiters.Add(-1) }
}

func (b *background) copyPressure() float64 {
	if b.deadlineNear.Load() {
		return iosched.Urgent
	}
	return max(b.copyGrowth.pressure(), b.spacePressure(b.excessDead.Load()))
}

func (b *background) cleanPressure() float64 {
	return max(b.cleanGrowth.pressure(), b.spacePressure(b.blockedDead.Load()))
}

func (b *background) spacePressure(dead int64) float64 {
	return min(float64(dead)/float64(max(b.e.disk.headroom.Load()/headroomPerExcess, 1)), 1)
}

// jobPressure is inherited by the tasks that jobs wait for.
func (b *background) jobPressure() float64 {
	return max(b.copyPressure(), b.cleanPressure())
}

// sealPressure rises as the next WAL file fills, because appends block when that is full (flow).
func (b *background) sealPressure() float64 {
	fileBytes := float64(b.e.opts.FileBytes)
	return max((float64(b.e.flow.UnsealedBytes())-fileBytes)/(fileBytes/4), b.jobPressure())
}

// backlogGrowth tracks by how much a backlog has grown while its job was working. That shows sooner than the backlog's
// size whether the job keeps up.
type backlogGrowth struct {
	clock    env.Clock
	jobs     int // that may run at once
	mu       sync.Mutex
	backlog  int64
	appended int64
	growth   int64
	observed time.Time
}

// observe records the backlog at the start of a step, or 0 if there is nothing to do. appended counts the bytes of the
// appends that cause the work.
func (g *backlogGrowth) observe(backlog, appended int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change := min(backlog-g.backlog, max(maxBacklogJump, appended-g.appended))
	if g.backlog == 0 {
		change = 0 // the work has just become due
	}
	g.backlog = backlog
	g.appended = appended
	g.observed = g.clock.Now()
	g.growth = min(max(g.growth+change, 0), backlog, int64(g.jobs)*maxBacklogGrowth)
}

// pressure reaches 1 at maxBacklogGrowth, maxBacklog or maxStepTime. Only growth raises it further: more jobs would not
// speed up a slow disk.
func (g *backlogGrowth) pressure() float64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.backlog == 0 {
		return 0
	}
	overtime := float64(g.clock.Now().Sub(g.observed)-usualStepTime) / float64(maxStepTime-usualStepTime)
	return max(float64(g.growth)/maxBacklogGrowth, min(max(float64(g.backlog)/maxBacklog, overtime), 1))
}
