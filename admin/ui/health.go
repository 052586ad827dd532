package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/health"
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
}

// visibleObjects is the number of objects that a finding shows until it is expanded.
const visibleObjects = 3

func getHealth(v *visit) (*v1.GetHealthResponse, error) {
	return ask[*v1.GetHealthResponse](v, v1.HealthServiceGetHealthProcedure, &v1.GetHealthRequest{})
}

func healthBanner(report *v1.GetHealthResponse, err error) *banner {
	if err != nil {
		return &banner{neutral, "Health unknown", errorText(err)}
	}
	summary := "All checks passed"
	if len(report.Findings) > 0 {
		summary = plural(len(report.Findings), "finding")
	}
	return &banner{toneOf(report.Status), capitalized(report.Status), summary + " at " + formatClock(report.CheckedAt.AsTime())}
}

// findingsOf returns the findings of the given checks, or all if none is given.
func findingsOf(found []*v1.HealthFinding, checks ...string) (list []finding) {
	for _, f := range found {
		if len(checks) > 0 && !slices.Contains(checks, f.Check) {
			continue
		}
		var objects []line
		for _, o := range f.Objects {
			objects = append(objects, objectLine(o))
		}
		visible := min(len(objects), visibleObjects)
		list = append(list, finding{
			Tone: toneOf(f.Severity), Severity: capitalized(f.Severity), Check: f.Check, Summary: f.Summary, NextStep: prose(f.NextStep),
			Objects: objects[:visible], Folded: objects[visible:], Unlisted: int(f.Count) - len(objects),
		})
	}
	return list
}

// onNode narrows findings to the objects on one node.
func onNode(found []*v1.HealthFinding, id int32) (list []*v1.HealthFinding) {
	for _, f := range found {
		objects := slices.DeleteFunc(slices.Clone(f.Objects), func(o *v1.HealthObject) bool { return o.Node == nil || *o.Node != id })
		if len(objects) > 0 {
			list = append(list, &v1.HealthFinding{Check: f.Check, Severity: f.Severity, Summary: f.Summary, NextStep: f.NextStep, Objects: objects, Count: int32(len(objects))})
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
