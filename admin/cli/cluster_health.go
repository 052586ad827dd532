package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
)

// HealthReport is the result of all health checks; see docs/health.md.
type HealthReport health.Report

// RestartCheck reports whether a node has caught up and can stop.
type RestartCheck health.Restart

// CheckHealth runs all health checks but those in o.Ignore. With Apache Kafka or an older release it checks what the metadata shows, and reports
// the rest as unknown.
func CheckHealth(ctx context.Context, t Target, o health.Options) (*HealthReport, error) {
	if err := health.ValidateNames(health.ClusterChecks, o.Ignore); err != nil {
		return nil, &UsageError{err}
	}
	report, err := requestHealth(ctx, t, health.Request{Ignore: o.Ignore, Groups: o.Groups}, func(c *health.Cluster) (*health.Report, error) {
		return health.Evaluate(c, o), nil
	})
	if err != nil {
		return nil, fmt.Errorf("check health: %w", err)
	}
	return (*HealthReport)(report), nil
}

// CheckRestart runs the rolling-restart checks for a node, but those in ignore.
func CheckRestart(ctx context.Context, t Target, node int32, ignore []string) (*RestartCheck, error) {
	if err := health.ValidateNames(health.RestartChecks, ignore); err != nil {
		return nil, &UsageError{err}
	}
	result, err := requestHealth(ctx, t, health.Request{Ignore: ignore, Restart: &node}, func(c *health.Cluster) (*health.Restart, error) {
		return health.CheckRestart(c, node, health.Options{Ignore: ignore})
	})
	if err != nil {
		return nil, fmt.Errorf("check restart: %w", err)
	}
	return (*RestartCheck)(result), nil
}

// requestHealth queries all bootstrap addresses concurrently and returns the first result, so that a frozen broker costs no time. If no
// broker supports the request, evaluate gets a snapshot made with Kafka's requests; without evaluate that is an error.
func requestHealth[T any](ctx context.Context, t Target, req health.Request, evaluate func(*health.Cluster) (*T, error)) (*T, error) {
	targets, err := t.perAddress()
	if err != nil {
		return nil, err
	}
	type outcome struct {
		index  int
		result *T
		err    error
	}
	requests, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	outcomes := make(chan outcome, len(targets))
	for i, one := range targets {
		go func() {
			result := new(T)
			err := requestHealthFrom(requests, one, req, result)
			outcomes <- outcome{i, result, err}
		}()
	}
	var unsupported *Target
	errs := make([]error, len(targets))
	for range targets {
		o := <-outcomes
		if o.err == nil {
			return o.result, nil
		}
		if errors.Is(o.err, extension.Health.ErrUnsupported) {
			unsupported = &targets[o.index]
		}
		errs[o.index] = o.err
	}
	if unsupported == nil || evaluate == nil {
		return nil, healthRequestError(errs)
	}
	snapshot, err := metadataSnapshot(ctx, *unsupported)
	if err != nil {
		return nil, err
	}
	return evaluate(snapshot)
}

// healthRequestError summarizes the errors of all bootstrap addresses. The result does not depend on which failed first, because --watch
// prints every change. A broker's error is more informative than a failed connection.
func healthRequestError(errs []error) error {
	for _, err := range errs {
		if code, _ := BrokerError(err); code == kerr.ClusterAuthorizationFailed {
			return &brokerError{code, "DESCRIBE permission on the cluster is required"}
		} else if code != nil {
			return err
		}
	}
	if len(errs) > 1 {
		return fmt.Errorf("all %d bootstrap addresses failed: %w", len(errs), errs[0])
	}
	return errors.Join(errs...)
}

// perAddress returns one target for each bootstrap address.
func (t Target) perAddress() (targets []Target, _ error) {
	if t.Client != nil {
		return []Target{t}, nil
	}
	addresses, err := t.Addresses()
	for _, address := range addresses {
		t.Bootstrap = []string{address}
		targets = append(targets, t)
	}
	return targets, err
}

func requestHealthFrom(ctx context.Context, t Target, req health.Request, result any) error {
	client, done, err := t.open(ctx)
	if err != nil {
		return err
	}
	defer done()
	return extension.Health.Do(ctx, client.SeedBrokers()[0], req, result)
}

// WriteHealthReport prints the status, the findings, the nodes and the results of the verifiers.
func WriteHealthReport(w io.Writer, r *HealthReport) error {
	fmt.Fprintf(w, "cluster %s: %s\n", EscapeControl(r.ClusterID), EscapeControl(r.Status))
	writeFindings(w, r.Findings)
	fmt.Fprintln(w)
	t := NewTableWriter(w, "NODE", "STATE", "VERSION", "LEADERS", "REPLICAS", "DISK", "FREE")
	for i := range r.Nodes {
		n := &r.Nodes[i]
		state := string(n.State)
		if n.State == health.NodeUp && n.Fenced {
			state = nodeFenced
		}
		disk, free := n.WorstDisk()
		t.Row(n.ID, state, orDash(n.Version), n.Leaders, n.Replicas, orDash(string(disk)), sizeCell(w, free))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	return writeVerifications(w, r.Verifications)
}

func writeVerifications(w io.Writer, list []health.Verification) error {
	if len(list) == 0 {
		_, err := fmt.Fprintln(w, "no results of verifiers: the responding node runs an older release")
		return err
	}
	t := NewTableWriter(w, "VERIFIER", "RESULT", "LAST-RUN", "DETAIL")
	for _, v := range list {
		lastRun := "-"
		if !v.LastRun.IsZero() {
			lastRun = v.LastRun.Format(time.RFC3339)
		}
		t.Row(v.Name, v.Result, lastRun, v.Detail)
	}
	return t.Flush()
}

// WriteRestartCheck prints the verdict and the findings.
func WriteRestartCheck(w io.Writer, r *RestartCheck) error {
	not := map[bool]string{false: "not "}
	_, err := fmt.Fprintf(w, "node %d: %scaught up, %ssafe to stop\n", r.Node, not[r.CaughtUp], not[r.SafeToStop])
	writeFindings(w, r.Findings)
	return err
}

// writeFindings indents consequences beneath their cause, which takes the place of the most severe of them.
func writeFindings(w io.Writer, findings []health.Finding) {
	written := map[string]bool{}
	for _, f := range findings {
		if i := slices.IndexFunc(findings, func(cause health.Finding) bool { return cause.Check == f.CausedBy }); i >= 0 {
			f = findings[i]
		}
		if written[f.Check] {
			continue
		}
		written[f.Check] = true
		fmt.Fprintln(w)
		writeFinding(w, f, "")
		heading := "  Consequences:\n"
		for _, consequence := range findings {
			if consequence.CausedBy == f.Check {
				fmt.Fprint(w, heading)
				heading = ""
				writeFinding(w, consequence, "    ")
			}
		}
	}
}

func writeFinding(w io.Writer, f health.Finding, indent string) {
	const maxListed = 5
	line := func(format string, args ...any) { fmt.Fprintln(w, indent+EscapeControl(fmt.Sprintf(format, args...))) }
	line("%s %s: %s (%d)", strings.ToUpper(string(f.Severity)), f.Check, f.Summary, f.Count)
	listed := f.Objects[:min(len(f.Objects), maxListed)]
	for _, o := range listed {
		line("  %s", o)
	}
	if f.Count > len(listed) {
		line("  %d not listed", f.Count-len(listed))
	}
	if indent == "" || f.Severity == health.Critical {
		line("  Next step: %s", f.NextStep)
	}
}
