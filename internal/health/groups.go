package health

import (
	"slices"
	"strings"
)

// GroupLag is a group with a diagnosis that health may report.
type GroupLag struct {
	Name  string `json:"name"`
	State string `json:"state,omitempty"`
	// Diagnosis is the state with its evidence, which counts the records of Topics.
	Diagnosis string   `json:"diagnosis,omitempty"`
	Topics    []string `json:"topics,omitempty"`
	Warning   bool     `json:"warning,omitempty"`
	// Inactive is set for a group without consumers whose unread records are old.
	Inactive bool `json:"inactive,omitempty"`
	// Undecided is set for a group with an objective whose state is unknown.
	Undecided bool `json:"undecided,omitempty"`
	// Position describes the first affected partition, which belongs to Topic.
	Position string `json:"position,omitempty"`
	Topic    string `json:"topic,omitempty"`
	// UnusedTopics have offsets, but no subscriber. They are separated by commas.
	UnusedTopics string `json:"unusedTopics,omitempty"`
}

func (fs *findings) checkGroups(n *NodeStatus) {
	hidden := func(topic string) bool { return !fs.visible(Object{Kind: KindTopic, Name: topic}) }
	for _, g := range n.Groups {
		group, detail := Object{Kind: KindGroup, Name: g.Name}, g.Diagnosis
		if slices.ContainsFunc(g.Topics, hidden) {
			detail = g.State
		}
		if g.Topic != "" && !hidden(g.Topic) {
			detail += "; " + g.Position
		}
		switch {
		case g.Warning:
			fs.add(groupLagging, group, "%s", detail)
		case g.Inactive:
			fs.add(groupInactive, group, "%s", detail)
		case g.Undecided && fs.options.Groups:
			fs.add(notChecked, group, "%s", detail)
		}
		unused := strings.Join(slices.DeleteFunc(strings.Split(g.UnusedTopics, ","), hidden), ", ")
		if unused != "" {
			fs.add(groupOffsetsUnused, group, "%s", unused)
		}
	}
}

// promoteGroups makes the finding groupLagging a warning, and keeps the list sorted by severity.
func promoteGroups(list []Finding) {
	i := slices.IndexFunc(list, func(f Finding) bool { return f.Check == groupLagging.Name })
	if i < 0 {
		return
	}
	list[i].Severity = Warning
	for ; i > 0 && list[i-1].Severity != Warning && list[i-1].Severity != Critical; i-- {
		list[i-1], list[i] = list[i], list[i-1]
	}
}
