package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/health"
)

// banner is a prominent verdict.
type banner struct {
	Tone        tone
	Title, Text string
}

// finding is a health finding with links to the affected objects.
type finding struct {
	Tone                     tone
	Severity, Check, Summary string
	Objects, Folded          []line
	Unlisted                 int
	NextStep                 prose
	Count                    int
	Consequences             []finding
	Requirement, Why         prose // of a production check
}

// visibleObjects is the number of objects that a finding shows until it is expanded.
const visibleObjects = 3

func getHealth(v *visit) (*v1.GetHealthResponse, error) {
	return invoke[*v1.GetHealthResponse](v, v1.HealthServiceGetHealthProcedure, &v1.GetHealthRequest{})
}

func healthBanner(report *v1.GetHealthResponse, err error) *banner {
	if err != nil {
		return &banner{neutral, "Health unknown", errorText(err)}
	}
	summary := "All checks passed"
	if len(report.Findings) > 0 {
		summary = plural(len(findingsOf(report.Findings)), "finding")
	}
	return &banner{toneOf(report.Status), capitalized(report.Status), summary + " at " + formatClock(report.CheckedAt.AsTime())}
}

// addVerifications shows the latest results of the verifiers whose names have a prefix. report may be nil.
func addVerifications(v *visit, report *v1.GetHealthResponse, prefix string) {
	t := &table{Head: head("Verifier", "Result", "Last run", "Detail")}
	for _, r := range report.GetVerifications() {
		if strings.HasPrefix(r.Name, prefix) {
			name := capitalized(strings.ReplaceAll(r.Name, "_", ", "))
			t.addRow(text(name), stateBadge(r.Result), timestamp(r.LastRun), text(capitalized(strings.ReplaceAll(r.Detail, "`", ""))))
		}
	}
	if len(t.Rows) > 0 {
		v.add("Verification").Table = t
	}
}

// findingsOf returns the findings of the given checks, or all if none is given. Consequences go beneath their cause, which takes the
// place and the severity of the most severe among them.
func findingsOf(found []*v1.HealthFinding, checks ...string) (list []finding) {
	found = slices.DeleteFunc(slices.Clone(found), func(f *v1.HealthFinding) bool {
		return len(checks) > 0 && !slices.Contains(checks, f.Check) && !slices.Contains(checks, f.GetCausedBy())
	})
	for _, f := range found {
		cause := f
		if i := slices.IndexFunc(found, func(other *v1.HealthFinding) bool { return other.Check == f.GetCausedBy() }); i >= 0 {
			cause = found[i]
		}
		at := slices.IndexFunc(list, func(listed finding) bool { return listed.Check == cause.Check })
		if at < 0 {
			at = len(list)
			list = append(list, findingOf(cause, f.Severity))
		}
		if cause != f {
			list[at].Consequences = append(list[at].Consequences, findingOf(f, f.Severity))
		}
	}
	return list
}

func findingOf(f *v1.HealthFinding, severity string) finding {
	var objects []line
	for _, o := range f.Objects {
		objects = append(objects, objectLine(o))
	}
	visible := min(len(objects), visibleObjects)
	return finding{
		Tone: toneOf(severity), Severity: capitalized(severity), Check: f.Check, Summary: f.Summary, NextStep: prose(f.NextStep),
		Objects: objects[:visible], Folded: objects[visible:], Unlisted: int(f.Count) - len(objects), Count: int(f.Count),
	}
}

// outageNotice names the inactive brokers that the page does not report itself. Kafka's metadata omits them, so lists would look complete.
func outageNotice(inactive []int32, parts []*part, errors []string) *line {
	if slices.ContainsFunc(parts, func(p *part) bool {
		return slices.ContainsFunc(p.Findings, func(f finding) bool { return f.Check == "node_unreachable" })
	}) {
		return nil
	}
	nodes := slices.DeleteFunc(inactive, func(id int32) bool {
		return slices.ContainsFunc(errors, func(text string) bool { return strings.HasPrefix(text, fmt.Sprintf("node %d: ", id)) })
	})
	if len(nodes) == 0 {
		return nil
	}
	subject := "Node " + ids(nodes) + " is"
	if len(nodes) > 1 {
		subject = "Nodes " + ids(nodes) + " are"
	}
	return &line{"caution", []link{{subject + " down or not serving. Data that no other node has is not shown. ", ""}, {"Cluster health", "/"}}}
}

// onNode narrows findings to the objects on one node.
func onNode(found []*v1.HealthFinding, id int32) (list []*v1.HealthFinding) {
	for _, f := range found {
		objects := slices.DeleteFunc(slices.Clone(f.Objects), func(o *v1.HealthObject) bool { return o.Node == nil || *o.Node != id })
		if len(objects) > 0 {
			list = append(list, &v1.HealthFinding{Check: f.Check, Severity: f.Severity, Summary: f.Summary, NextStep: f.NextStep, CausedBy: f.CausedBy,
				Objects: objects, Count: int32(len(objects))})
		}
	}
	return list
}

func objectLine(o *v1.HealthObject) line {
	name := link{Text: capitalized(o.Kind) + " " + o.Name}
	kind := health.Kind(o.Kind)
	switch kind {
	case health.KindTopic:
		name.To = topicPage(o.Name, "/partitions")
	case health.KindPartition:
		name = link{name.Text + ":" + strconv.Itoa(int(o.GetPartition())), topicPage(o.Name, "/partitions")}
	case health.KindGroup:
		name.To = groupPage(o.Name)
	case health.KindLink:
		name.To = "/links"
	case health.KindNode, health.KindDirectory, health.KindListener:
		name.To = brokerPage(o.GetNode())
	default:
		name.To = "/brokers"
	}
	var detail strings.Builder
	if o.Node != nil && kind != health.KindNode {
		fmt.Fprintf(&detail, " on node %d", *o.Node)
	}
	if o.Detail != "" {
		detail.WriteString(": " + o.Detail)
	}
	return line{Pieces: []link{name, {detail.String(), ""}}}
}
