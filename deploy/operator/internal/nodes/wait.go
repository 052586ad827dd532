package nodes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

const waitInterval = time.Second

// poll repeats a check until it has nothing to wait for, or fails. It prints what the check waits for whenever that changes.
func poll(ctx context.Context, progress io.Writer, check func() (waitingFor string, _ error)) error {
	for last := ""; ; {
		waitingFor, err := check()
		if ctx.Err() == nil {
			if err != nil || waitingFor == "" {
				return err
			}
			if waitingFor != last {
				fmt.Fprintln(progress, waitingFor)
				last = waitingFor
			}
		}
		if err := sleep(ctx, waitInterval); err != nil {
			return fmt.Errorf("%w: %s", err, last)
		}
	}
}

// Wait returns when the operator has nothing left to do. It takes its own snapshots, because right after an upgrade the conditions still
// describe the previous revision.
func (r Release) Wait(ctx context.Context, progress io.Writer) error {
	return poll(ctx, progress, func() (string, error) {
		s, err := r.snapshot(ctx)
		if err != nil {
			return err.Error(), nil
		}
		return s.pending(func(string, plan.Reason) bool { return true }), nil
	})
}

// CheckRollout returns nil if all pods are ready with the pod templates of these checksums, and no condition has a warning. It does not wait for
// replicas to move, which can take hours. The checksums are needed because Helm may update the StatefulSets after the caller has started.
func (r Release) CheckRollout(ctx context.Context, checksums []string) error {
	s, err := r.snapshot(ctx)
	switch {
	case err != nil:
		return err
	case s.Incomplete != "":
		return errors.New(s.Incomplete)
	case !slices.Equal(s.checksums, checksums):
		return errors.New("the StatefulSets belong to another revision of the release")
	case s.Maintenance:
		return nil
	}
	if text := s.pending(func(condition string, reason plan.Reason) bool { return condition == rolledOut || reason.Warning() }); text != "" {
		return errors.New(text)
	}
	return nil
}

// pending returns a line for each unfinished task that counts.
func (s *snapshot) pending(counts func(condition string, reason plan.Reason) bool) string {
	var lines []string
	for _, t := range append(tasks(plan.Decide(&s.Snapshot)), task{cleanedUp, plan.Step{Reason: plan.Done}}) {
		switch c := meta.FindStatusCondition(s.service.Status.Conditions, t.condition); {
		case c != nil && c.Reason != string(plan.Done):
			if counts(c.Type, plan.Reason(c.Reason)) {
				lines = append(lines, fmt.Sprintf("%s: %s: %s", c.Type, c.Reason, c.Message))
			}
		case (c == nil || t.Reason != plan.Done) && counts(t.condition, ""):
			lines = append(lines, t.condition+": waiting for the operator")
		}
	}
	return strings.Join(lines, "\n")
}
