package backup

import (
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
)

// progress is the part of a Writer that other goroutines read.
type progress struct {
	rounds       atomic.Int64 // complete rounds, and the chunks of long ones
	sweep, audit jobs.Meter

	roundDelay atomic.Int64              // the time.Duration between two rounds
	lastTook   atomic.Int64              // the time.Duration of the last round
	began      atomic.Pointer[time.Time] // of the running round; nil between rounds
	auditPause atomic.Int64              // a time.Duration

	stored     atomic.Pointer[storedRounds] // nil before the first complete round
	sweepStart atomic.Pointer[sweepStart]   // nil before the first round
}

// storedRounds has the times at which the first and the last complete round were due, with monotonic readings.
type storedRounds struct{ first, last time.Time }

// completeRound is called by the writer's goroutine.
func (p *progress) completeRound(due time.Time) {
	rounds := storedRounds{first: due, last: due}
	previous := p.stored.Load()
	if previous != nil {
		rounds.first = previous.first
	}
	p.stored.Store(&rounds)
	p.rounds.Add(1)
}

// queue measures the work as the milliseconds of traffic that no complete round covers.
func (w *Writer) queue() jobs.Queue {
	rounds := w.progress.stored.Load()
	if rounds == nil {
		return jobs.Queue{}
	}
	due := max(w.o.Env.Clock.Now().Sub(rounds.last)-w.o.Interval, 0).Milliseconds()
	return jobs.Queue{Done: rounds.last.Sub(rounds.first).Milliseconds(), Waiting: due, Due: due}
}

// ReportJobs is the writer's jobs.Source. It may be called at any time, also before Run.
func (w *Writer) ReportJobs(report func(jobs.Sample)) {
	p := &w.progress
	delay := max(w.o.Interval, time.Duration(p.roundDelay.Load()))
	report(jobs.Sample{Job: jobs.Backup, Progress: p.rounds.Load(), Periodic: true, Delay: delay, Queue: w.queue()})
	if p.sweepStart.Load() == nil {
		return // the other jobs begin after the first round
	}
	inRound := time.Duration(p.lastTook.Load())
	if began := p.began.Load(); began != nil {
		inRound = max(inRound, w.o.Env.Clock.Now().Sub(*began))
	}
	// An audit begins when a round ends.
	report(p.audit.Sample(jobs.Sample{Job: jobs.BackupAudit, Delay: time.Duration(p.auditPause.Load()) + delay + inRound}))
	if w.o.Leads() {
		report(p.sweep.Sample(jobs.Sample{Job: jobs.BackupSweep, Delay: max(w.o.sweepPause(), sweepRetryDelay)}))
	}
}
