package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
)

// The intervals of the periodic sync tasks.
const (
	stateInterval    = 500 * time.Millisecond
	offsetsInterval  = 400 * time.Millisecond
	metadataInterval = 5 * time.Second
)

// runPeriodically runs a sync task at an interval, but only while this broker is the active one with the lowest ID. It
// keeps the task's last error for `link describe`.
func (r *runningLink) runPeriodically(ctx context.Context, task string, interval time.Duration, meter *jobs.Meter, work func(context.Context, *controller.Link) error) {
	for active := true; active; active = env.Sleep(ctx, r.Env.Clock, interval) {
		var err error
		timedOut := false
		image := r.Quorum.Image()
		if l, active := image.Link(r.opened.Name), activeBrokers(image); l != nil && len(active) > 0 && active[0] == r.NodeID {
			limited, cancel := context.WithTimeout(ctx, requestTimeout)
			err = work(limited, l)
			timedOut = limited.Err() != nil
			cancel()
		}
		meter.Finish(!timedOut) // other errors concern single topics or groups, and are reported as problems
		switch began := r.problems.setError(task, err); {
		case err == nil || ctx.Err() != nil:
		case r.Retrying != nil:
			r.Retrying("link_sync_"+task, errors.New(summary(lines(err))), "link", r.opened.Name)
		case began:
			r.Logger.Warn("link synchronization failed", "link", r.opened.Name, "task", task, "error", summary(lines(err)))
		}
	}
}

func activeBrokers(image *controller.Image) (ids []int32) {
	for b := range image.Brokers() {
		if b.Active() {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// syncMetadata copies topics, configs, ACLs and quotas.
func (s *source) syncMetadata(ctx context.Context, l *controller.Link) error {
	if l.State != controller.LinkFollowing {
		return nil
	}
	p, err := s.planWithoutOrphans(ctx)
	if errors.Is(err, errBothStandby) {
		return nil // syncState resolves this
	}
	if err != nil {
		return err
	}
	return errors.Join(append(p.rejected, s.applyTopicsAndACLs(ctx, p, s.syncRules))...)
}

// problems holds the last errors of each sync task.
type problems struct {
	mu   sync.Mutex
	of   map[string][]string
	errs map[string]error // of the periodic tasks
}

// setError is set for an error whose type matters.
func (p *problems) setError(work string, err error) bool {
	p.mu.Lock()
	if p.errs == nil {
		p.errs = map[string]error{}
	}
	p.errs[work] = err
	p.mu.Unlock()
	return p.set(work, lines(err))
}

func (p *problems) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Join(slices.Collect(maps.Values(p.errs))...)
}

// set replaces a task's errors, and reports whether the task has just started to fail.
func (p *problems) set(work string, lines []string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of == nil {
		p.of = map[string][]string{}
	}
	began := len(p.of[work]) == 0 && len(lines) > 0
	p.of[work] = lines
	return began
}

func (p *problems) all() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(p.of))...)
}

// maxLines is the max length of a list in a message for operators.
const maxLines = 20

// lines splits a joined error into at most maxLines lines, plus a count of the omitted ones.
func lines(err error) []string {
	if err == nil {
		return nil
	}
	return firstLines(strings.Split(err.Error(), "\n"))
}

func firstLines(all []string) []string {
	if len(all) > maxLines {
		return append(slices.Clone(all[:maxLines]), fmt.Sprintf("and %d more", len(all)-maxLines))
	}
	return all
}

func summary(lines []string) string { return strings.Join(lines, "; ") }
