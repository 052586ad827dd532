package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/internal/health"
	checklist "github.com/streambus/streambus/internal/health/production"
)

// WriteHealthReport prints the status, the findings, the nodes and the results of the verifiers.
func WriteHealthReport(w io.Writer, r *operations.HealthReport) error {
	fmt.Fprintf(w, "cluster %s: %s\n", operations.EscapeControl(r.ClusterID), operations.EscapeControl(r.Status))
	writeFindings(w, r.Findings)
	fmt.Fprintln(w)
	t := NewTableWriter(w, "NODE", "STATE", "VERSION", "LEADERS", "REPLICAS", "DISK", "FREE")
	for i := range r.Nodes {
		n := &r.Nodes[i]
		state := string(n.State)
		if n.State == health.NodeUp && n.Fenced {
			state = operations.NodeFenced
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
func WriteRestartCheck(w io.Writer, r *operations.RestartCheck) error {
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
	line := func(format string, args ...any) {
		fmt.Fprintln(w, indent+operations.EscapeControl(fmt.Sprintf(format, args...)))
	}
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

// WriteProductionReport prints the checks, then each distinct reason why some could not run, then the verdict.
func WriteProductionReport(w io.Writer, r *checklist.Report) error {
	line := func(status, text string) {
		fmt.Fprintln(w, operations.EscapeControl(fmt.Sprintf("%-12s %s", status, text)))
	}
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
	for _, reason := range operations.Distinct(unchecked) {
		fmt.Fprintln(w, "not checked:", operations.EscapeControl(reason))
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

// WriteReplicaReport prints the partitions that need attention, and a summary.
func WriteReplicaReport(w io.Writer, r *operations.ReplicaReport) error {
	line := func(format string, args ...any) {
		fmt.Fprintln(w, operations.EscapeControl(fmt.Sprintf(format, args...)))
	}
	for _, p := range r.Partitions {
		if p.Status == consistency.Consistent || p.Status == consistency.SingleReplica {
			continue
		}
		line("%s:%d %s", p.Topic, p.Partition, p.Status)
		for _, d := range p.Differences {
			line("  %s", d)
		}
		if len(p.Repaired) > 0 {
			line("  replicated again on %s", consistency.Brokers(p.Repaired))
		}
		for _, problem := range p.Problems {
			line("  %s", problem)
		}
	}
	for _, problem := range r.Problems {
		line("%s", problem)
	}
	_, err := fmt.Fprintf(w, "partitions: %d consistent, %d repaired, %d different, %d incomplete, %d with a single replica\n",
		r.Count(consistency.Consistent), r.Count(consistency.Repaired), r.Count(consistency.Different), r.Count(consistency.Incomplete),
		r.Count(consistency.SingleReplica))
	return err
}
