package nodes

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/streambus/streambus/operator/internal/plan"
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
		var pending []string
		for _, t := range tasks(plan.Decide(&s.Snapshot)) {
			switch c := meta.FindStatusCondition(s.service.Status.Conditions, t.condition); {
			case c != nil && c.Reason != string(plan.Done):
				pending = append(pending, fmt.Sprintf("%s: %s: %s", c.Type, c.Reason, c.Message))
			case c == nil || t.Reason != plan.Done:
				pending = append(pending, t.condition+": waiting for the operator")
			}
		}
		return strings.Join(pending, "\n"), nil
	})
}
