package remotelog

// Each log has four jobs, whose progress health watches (package jobs). Their backlogs come from the log, the manifest and the clock, so
// they also show if reconcile or a timer has stopped. A reconcile that finds nothing due counts as progress, so a log that waits by design,
// for a segment to close or for a delay to pass, is never stalled.
//
// All uploads share the workers and the store's bandwidth, and a quiet log completes one only rarely. So the node has one queue of
// uploads, in bytes. It includes the open segments: many logs may close theirs together, and that must not look like growth.

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/kafkaproto"
)

// job is the state of one kind of work for one log.
type job struct {
	progress atomic.Int64
	pending  atomic.Int64         // tasks that have not succeeded yet
	running  atomic.Int64         // those with an attempt in progress
	failing  atomic.Bool          // an attempt has failed since the last progress
	pool     atomic.Pointer[pool] // of the last task
}

// leadJobs are the jobs of a Lead.
type leadJobs struct {
	upload   job
	manifest job // ends when the log has recorded the tiered end offset
	sweep    job // retention, and the deletion of dropped objects and orphans
	audit    job

	slotsInUse  atomic.Bool  // a segment is due beyond the pending uploads
	offsetBytes atomic.Int64 // mean size of the offsets that are not uploaded; 0: unknown
	measuredAt  time.Time    // of offsetBytes; guarded by Lead.reconciling
}

func (j *job) advance() {
	j.failing.Store(false)
	j.progress.Add(1)
}

// idlePass records that reconcile has found nothing to start.
func (j *job) idlePass() {
	if j.pending.Load() == 0 {
		j.advance()
	}
}

// sample returns the job's progress, and its tasks as the backlog. A job that only waits for a worker advances with the queue, which may
// hold the tasks of thousands of logs.
func (j *job) sample(name jobs.Name, scope jobs.Scope) jobs.Sample {
	s := jobs.Sample{Job: name, Scope: scope, Progress: j.progress.Load(), Backlog: j.pending.Load()}
	if s.Backlog > 0 && j.running.Load() == 0 && !j.failing.Load() {
		s.Progress += j.pool.Load().progress.Load()
	}
	return s
}

// task is an operation of a job, with all its attempts.
type task struct {
	job      *job
	pool     *pool
	what     string
	progress *jobs.Task
}

func (j *job) newTask(p *pool, what string) *task {
	j.pool.Store(p)
	j.pending.Add(1)
	return &task{job: j, pool: p, what: what, progress: jobs.NewTask(func() {
		j.advance()
		p.progress.Add(1)
	})}
}

// attempt calls do with a context that counts its progress. After success, the caller ends the task.
func (t *task) attempt(ctx context.Context, do func(context.Context) error) error {
	t.job.running.Add(1)
	defer t.job.running.Add(-1)
	err := do(t.progress.Attempt(ctx))
	if err != nil {
		t.job.failing.Store(true)
	}
	return err
}

func (t *task) end() { t.job.pending.Add(-1) }

// ReportJobs is a jobs.Source for package node. name returns the name of a topic.
func (c *Carrier) ReportJobs(name func(kafkaproto.TopicID) string, report func(jobs.Sample)) {
	c.mu.Lock()
	leads := slices.Collect(maps.Keys(c.leads))
	forgets := maps.Clone(c.forgets)
	c.mu.Unlock()
	for id, f := range forgets { // the topic may no longer have a name
		report(f.job.sample(jobs.TierSweep, jobs.Scope{Topic: id.Topic.String(), Partition: int32(id.Partition)}))
	}
	now, throttled := c.now(), c.copyThrottle.longestWait()
	checks := c.checks.sample(jobs.Retention, jobs.Scope{Task: "verifying tiered objects"})
	checks.Delay = throttled + c.smoothThrottle.longestWait() // a replacement is an upload
	report(checks)
	uploads := jobs.Queue{Done: c.uploadedBytes.Load()}
	for _, l := range leads {
		if id := l.src.Log().ID(); forgets[l.id] == nil {
			l.reportJobs(jobs.Scope{Topic: name(id.Topic), Partition: int32(id.Partition)}, now, throttled, report)
			l.addUploads(&uploads)
		}
	}
	if uploads.Due > 0 {
		report(jobs.Sample{Job: jobs.TierUpload, Queue: uploads})
	}
}

// addUploads adds the log's estimated bytes to the queue.
func (l *Lead) addUploads(q *jobs.Queue) {
	if l.view.Load() == nil || l.readOnly.Load() || !l.settings.Load().Copy {
		return
	}
	ends := l.src.Log().Ends()
	uploaded, _ := l.positions()
	from, dueEnd := max(uploaded, ends.Start), min(l.next(), ends.Written)
	if l.jobs.slotsInUse.Load() {
		dueEnd = ends.Written
	}
	size := l.jobs.offsetBytes.Load()
	q.Waiting += max(int64(ends.Written-from), 0) * size
	q.Due += max(int64(dueEnd-from), 0) * size
}

// measureInterval is how often a log with pending uploads measures the size of its offsets. That reads the index.
const measureInterval = time.Minute

// measureOffsets updates offsetBytes. l.reconciling is held.
func (l *Lead) measureOffsets() {
	now := l.c.o.Env.Clock.Now()
	if (l.jobs.offsetBytes.Load() > 0 && l.jobs.upload.pending.Load() == 0) || now.Sub(l.jobs.measuredAt) < measureInterval {
		return
	}
	ends := l.src.Log().Ends()
	uploaded, _ := l.positions()
	from := max(uploaded, ends.Local)
	if from < ends.Written {
		l.jobs.measuredAt = now
		l.jobs.offsetBytes.Store(max(l.untieredBytes(from)/int64(ends.Written-from), 1))
	}
}

func (l *Lead) reportJobs(scope jobs.Scope, now kafkaproto.Timestamp, throttled time.Duration, report func(jobs.Sample)) {
	manifest := l.jobs.manifest.sample(jobs.TierManifest, scope)
	view := l.view.Load()
	if view == nil { // the other jobs wait for it
		manifest.Backlog = 1
		report(manifest)
		return
	}
	ends := l.src.Log().Ends()
	uploaded, wake := l.positions()
	if uploaded > max(view.Next(), ends.Start) || view.Next() > 0 && view.Start < ends.Start {
		manifest.Backlog++
	}
	report(manifest)
	if l.readOnly.Load() {
		return
	}
	if upload := l.jobs.upload.sample(jobs.TierUpload, scope); l.settings.Load().Copy {
		upload.Backlog = max(int64(ends.Written-max(uploaded, ends.Start)), 0) // offsets
		upload.Delay = throttled
		report(upload)
	}
	sweep := l.jobs.sweep.sample(jobs.TierSweep, scope)
	sweep.Periodic = view.Next() > 0 || len(view.Dropped) > 0 || wake != 0 && now > wake
	report(sweep)
	if l.c.o.AuditInterval > 0 {
		audit := l.jobs.audit.sample(jobs.TierAudit, scope)
		if int64(now) >= l.audits.next.Load() {
			audit.Backlog = 1
		}
		audit.Delay = throttled // a repair is an upload
		report(audit)
	}
}

// positions returns the offset below which all uploads have succeeded, and Machine.Wake.
func (l *Lead) positions() (uploaded kafkaproto.Offset, wake kafkaproto.Timestamp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.machine == nil {
		return 0, 0
	}
	uploaded = l.machine.Next()
	for _, name := range l.uploading {
		uploaded = min(uploaded, name.First)
	}
	return uploaded, l.machine.Wake()
}

// overslept reports whether the machine's Tick is overdue.
func (l *Lead) overslept() bool {
	_, wake := l.positions()
	return wake != 0 && l.c.now() > wake
}
