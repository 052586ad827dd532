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
	unknown := 0
	for i := range sample.Groups {
		g := &sample.Groups[i]
		group := groupStatus(g, sample.At)
		if group.Warning || group.Inactive || group.UnusedTopics != "" {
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
	if sample.Skipped > 0 {
		status.Unchecked = append(status.Unchecked, fmt.Sprintf("group lag: too many partitions to diagnose %d groups with members; raise node.memory.bytes", sample.Skipped))
	}
}

func groupStatus(g *lag.Group, now time.Time) health.GroupLag {
	d := g.Diagnosis
	group := health.GroupLag{Name: g.Name, Members: g.Members, Diagnosis: d.Headline(), Warning: d.Warning, UnusedTopics: strings.Join(d.UnusedTopics, ",")}
	for i := range g.Topics {
		records, age, _, _ := g.Topics[i].Sum(now)
		group.Records += records
		group.Age = max(group.Age, age)
	}
	group.Inactive = d.State == diagnosis.NoMembers && (group.Age > health.MaxGroupLag || d.RetentionNear)
	if len(d.Partitions) > 0 {
		group.Position = d.Partitions[0].String()
		group.Topic = d.Partitions[0].Topic
	}
	return group
}
