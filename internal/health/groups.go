package health

import (
	"slices"
	"strings"
	"time"
)

// GroupLag is a group with a diagnosis that health may report.
type GroupLag struct {
	Name    string        `json:"name"`
	Members int           `json:"members"`
	Records int64         `json:"records"`
	Age     time.Duration `json:"age"` // of the oldest unread record

	// Diagnosis is the state with its evidence, and names no topic. Releases before 0.9.0 omit it and the fields below.
	Diagnosis string `json:"diagnosis,omitempty"`
	Warning   bool   `json:"warning,omitempty"`
	// Inactive is set for a group without consumers whose unread records are old, or near retention.
	Inactive bool `json:"inactive,omitempty"`
	// Position describes the first affected partition, which belongs to Topic.
	Position string `json:"position,omitempty"`
	Topic    string `json:"topic,omitempty"`
	// UnusedTopics have offsets, but no subscriber. They are separated by commas.
	UnusedTopics string `json:"unusedTopics,omitempty"`
}

func (fs *findings) checkGroups(n *NodeStatus) {
	hidden := func(topic string) bool { return !fs.visible(Object{Kind: KindTopic, Name: topic}) }
	for _, g := range n.Groups {
		group := Object{Kind: KindGroup, Name: g.Name}
		switch {
		case g.Diagnosis == "" && g.Age > MaxGroupLag: // all that a node of an older release knows
			check := groupLagging
			if g.Members == 0 {
				check = groupInactive
			}
			fs.add(check, group, "lag %d, oldest unread record is %s old", g.Records, g.Age.Round(time.Second))
		case g.Warning && g.Topic != "" && !hidden(g.Topic):
			fs.add(groupLagging, group, "%s; %s", g.Diagnosis, g.Position)
		case g.Warning:
			fs.add(groupLagging, group, "%s", g.Diagnosis)
		case g.Inactive:
			fs.add(groupInactive, group, "%s", g.Diagnosis)
		}
		unused := strings.Join(slices.DeleteFunc(strings.Split(g.UnusedTopics, ","), hidden), ", ")
		if unused != "" {
			fs.add(groupOffsetsUnused, group, "%s", unused)
		}
	}
}
