package monitor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/diagnosis"
)

// addGroups adds the groups whose diagnosis is worth a finding.
func (s *Sources) addGroups(ctx context.Context, status *health.NodeStatus) {
	sample := s.Lag.Fresh(ctx)
	if sample.Incomplete {
		status.Unchecked = append(status.Unchecked, "group lag: a group coordinator is loading or does not respond")
	}
	status.GroupObjectives = true
	unknown := 0
	for i := range sample.Groups {
		g := &sample.Groups[i]
		if group, ok := groupStatus(g, sample.At); ok {
			status.Groups = append(status.Groups, group)
		}
		for _, t := range g.Topics {
			for j := range t.Partitions {
				if !t.Partitions[j].Known() {
					unknown++
				}
			}
		}
	}
	if unknown > 0 {
		status.Unchecked = append(status.Unchecked, fmt.Sprintf("group lag: no end offset for %d partitions", unknown))
	}
}

func groupStatus(g *lag.Group, now time.Time) (group health.GroupLag, notable bool) {
	r := g.Report(&diagnosis.Request{})
	d := r.Diagnosis
	group = health.GroupLag{
		Name: g.Name, State: d.State.Label(), Diagnosis: d.Headline(), Topics: r.Topics, Warning: d.Warning,
		Undecided: d.State == diagnosis.Unknown && g.HasObjective(), UnusedTopics: strings.Join(d.UnusedTopics, ","),
	}
	for i := range g.Topics {
		_, age, _, _ := g.Topics[i].Sum(now)
		group.Inactive = group.Inactive || (d.State == diagnosis.NoMembers && age > health.MaxGroupLag)
	}
	if len(d.Partitions) > 0 {
		group.Position = d.Partitions[0].String()
		group.Topic = d.Partitions[0].Topic
	}
	return group, group.Warning || group.Inactive || group.Undecided || group.UnusedTopics != ""
}
