package production

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// NodeChecks are the checks that need a result from every node.
var NodeChecks = []string{
	Replication, MinISR, Racks, UnsafeSettings, FlushPolicy, Authentication, MetricsAccess, Authorization, TLS, ClusterSecret, Memory, OpenFiles, Preview,
}

// Node is what a node has found in its own configuration.
type Node struct {
	Rack string `json:"rack,omitempty"`
	// Findings has a key for each check that the node has run, so that a check that its release lacks cannot pass.
	Findings map[string][]string `json:"findings"`
	// FirstBackupRound is the node's first complete round since it started.
	FirstBackupRound time.Time `json:"firstBackupRound,omitzero"`
	// RestorePoint is the newest one that the node has found in the store. Most nodes do not look.
	RestorePoint time.Time `json:"restorePoint,omitzero"`
}

// NewNode returns a Node that passes all NodeChecks.
func NewNode(rack string) *Node {
	n := &Node{Rack: rack, Findings: map[string][]string{}}
	for _, check := range NodeChecks {
		n.Findings[check] = nil
	}
	return n
}

// Fail adds a finding.
func (n *Node) Fail(check, format string, args ...any) {
	n.Findings[check] = append(n.Findings[check], fmt.Sprintf(format, args...))
}

// The statuses of a Result. A check with findings has failed, even if a part of it could not run.
const (
	Passed     = "passed"
	Failed     = "failed"
	NotChecked = "not_checked"
	Ignored    = "ignored"
)

// maxFindings limits the findings that a result lists.
const maxFindings = 20

// Result is the outcome of a check.
type Result struct {
	Check
	Status    string   `json:"status"`
	Findings  []string `json:"findings"`
	Unlisted  int      `json:"unlisted"`  // findings beyond maxFindings, and those that ACLs hide
	Unchecked []string `json:"unchecked"` // what could not be examined, and why
}

// Report has a result for each check. Finish sets Ready and Summary.
type Report struct {
	Ready   bool     `json:"ready"`
	Summary string   `json:"summary"`
	Checks  []Result `json:"checks"`
}

// NewReport returns a report without findings.
func NewReport() *Report {
	r := &Report{}
	for _, c := range checks {
		r.Checks = append(r.Checks, Result{Check: c, Status: Passed, Findings: []string{}, Unchecked: []string{}})
	}
	return r
}

// Result returns the result of a check, or nil.
func (r *Report) Result(check string) *Result {
	if i := slices.IndexFunc(r.Checks, func(c Result) bool { return c.Name == check }); i >= 0 {
		return &r.Checks[i]
	}
	return nil
}

// Fail adds a finding.
func (r *Report) Fail(check, format string, args ...any) {
	c := r.Result(check)
	c.Status = Failed
	if len(c.Findings) < maxFindings {
		c.Findings = append(c.Findings, fmt.Sprintf(format, args...))
	} else {
		c.Unlisted++
	}
}

// FailUnlisted counts a finding without listing it.
func (r *Report) FailUnlisted(check string) {
	c := r.Result(check)
	c.Status = Failed
	c.Unlisted++
}

// Skip records why checks, or a part of each, could not run.
func (r *Report) Skip(reason string, names ...string) {
	for _, name := range names {
		c := r.Result(name)
		c.Unchecked = append(c.Unchecked, reason)
		if c.Status == Passed {
			c.Status = NotChecked
		}
	}
}

// SkipMissing adds the checks that the report lacks, as not checked.
func (r *Report) SkipMissing(reason string) {
	for _, c := range NewReport().Checks {
		if r.Result(c.Name) == nil {
			r.Checks = append(r.Checks, c)
			r.Skip(reason, c.Name)
		}
	}
}

// Finish sets the verdict. It accepts the findings of the checks in ignore, but never that a check could not run.
func (r *Report) Finish(ignore []string) {
	counts := map[string]int{}
	for i := range r.Checks {
		c := &r.Checks[i]
		if c.Status == Failed && slices.Contains(ignore, c.Name) {
			c.Status = Ignored
			if len(c.Unchecked) > 0 {
				c.Status = NotChecked
			}
		}
		counts[c.Status]++
	}
	r.Ready = counts[Passed]+counts[Ignored] == len(r.Checks)
	var parts []string
	for _, status := range []string{Failed, NotChecked, Ignored, Passed} {
		if counts[status] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[status], Label(status)))
		}
	}
	r.Summary = strings.Join(parts, ", ")
}

// Label returns a status as words.
func Label(status string) string { return strings.ReplaceAll(status, "_", " ") }
