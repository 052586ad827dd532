package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/health"
	checklist "github.com/streambus/streambus/internal/health/production"
)

// CheckProduction runs the checklist of docs/production.md, and accepts the findings of the checks in ignore. If the request fails, the report
// has every check as not checked. The error is a UsageError.
func CheckProduction(ctx context.Context, t Target, ignore []string) (report *checklist.Report, ready bool, err error) {
	for _, name := range ignore {
		if !slices.Contains(checklist.Names(), name) {
			return nil, false, usagef("unknown check %q: use one of %s", name, strings.Join(checklist.Names(), ", "))
		}
	}
	r, err := requestHealth[checklist.Report](ctx, t, health.Request{Production: true}, nil)
	if _, usage := errors.AsType[*UsageError](err); usage {
		return nil, false, err
	}
	reason := "the responding broker runs an older release"
	if err != nil {
		r = &checklist.Report{}
		reason = err.Error()
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		reason = "DESCRIBE and DESCRIBE_CONFIGS permissions on the cluster are required"
	}
	r.SkipMissing(reason)
	r.Finish(ignore)
	return r, r.Ready, nil
}

// WriteProductionReport prints the checks, then each distinct reason why some could not run, then the verdict.
func WriteProductionReport(w io.Writer, r *checklist.Report) error {
	line := func(status, text string) { fmt.Fprintln(w, EscapeControl(fmt.Sprintf("%-12s %s", status, text))) }
	var unchecked []string
	for _, c := range r.Checks {
		line(checklist.Label(c.Status), c.Title+" ("+c.Name+")")
		unchecked = append(unchecked, c.Unchecked...)
		for _, finding := range c.Findings {
			line("", "- "+finding)
		}
		if c.Unlisted > 0 {
			line("", fmt.Sprintf("- %d not listed: too many, or on topics that you may not describe", c.Unlisted))
		}
		if c.Status == checklist.Failed {
			line("", "required: "+c.Requirement)
			line("", "why: "+c.Why)
			line("", "fix: "+c.Fix+" See docs/"+c.Manual)
		}
	}
	fmt.Fprintln(w)
	for _, reason := range distinct(unchecked) {
		fmt.Fprintln(w, "not checked:", EscapeControl(reason))
	}
	verdict := "readiness unknown"
	if r.Ready {
		verdict = "ready for production"
	} else if slices.ContainsFunc(r.Checks, func(c checklist.Result) bool { return c.Status == checklist.Failed }) {
		verdict = "not ready for production"
	}
	_, err := fmt.Fprintf(w, "%s: %s\n", verdict, r.Summary)
	return err
}
