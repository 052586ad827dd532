package ui

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/text/topicname"
)

func diagnosisTone(d *v1.GroupDiagnosis) tone {
	switch state := diagnosis.State(d.State); {
	case d.Warning:
		return warn
	case state == diagnosis.Current:
		return good
	case state == diagnosis.NoMembers || state == diagnosis.Unknown:
		return neutral
	}
	return info
}

func diagnosisLabel(d *v1.GroupDiagnosis) string {
	return capitalized(diagnosis.State(d.State).Label())
}

// diagnosisBadge shows the state of a diagnosis, which may be nil.
func diagnosisBadge(d *v1.GroupDiagnosis) cell {
	if d == nil {
		return orDash("")
	}
	c := badge(diagnosisTone(d), diagnosisLabel(d))
	if d.GetRetentionNear() {
		c.Note = "near retention"
	}
	return c
}

// diagnosisPart explains a group's diagnosis, and links to the next step. It returns nil if there is none.
func diagnosisPart(g *v1.GroupDescription, mayDeleteOffsets bool) *part {
	d := g.Diagnosis
	if d == nil {
		return nil
	}
	p := &part{Banner: &banner{diagnosisTone(d), diagnosisLabel(d), capitalized(d.GetSummary())}}
	owned := g.Type != "share" // in a share group, any member may hold the record
	if len(d.Partitions) > 0 {
		p.Table = &table{Head: slices.Concat(head("Topic", "Partition#", "First unread record", "Unread#"), when(owned, head("Client ID", "Host")...), head("Open transaction"))}
	}
	for _, at := range d.Partitions {
		record := orDash("")
		if at.Records > 0 && at.Offset >= 0 {
			record = cell{Text: "Offset " + grouped(at.Offset), To: recordPage(at.Topic, at.Partition, at.Offset)}
		}
		transaction := at.GetTransactionalId()
		if transaction == "" && at.ProducerId != nil {
			transaction = fmt.Sprint("Producer ", *at.ProducerId)
		}
		p.Table.addRow(slices.Concat([]cell{{Text: at.Topic, To: topicPage(at.Topic, "")}, number(at.Partition), record, number(at.Records)},
			when(owned, orDash(exactName(at.GetClientId())), orDash(at.GetHost())), []cell{orDash(transaction)})...)
	}
	for _, topic := range d.MissingTopics {
		p.addLine("", link{"Topic " + topic + " does not exist.", ""})
	}
	for _, topic := range d.UnusedTopics {
		pieces := []link{{"No member reads ", ""}, {topic, topicPage(topic, "")}, {". Restart its consumer, unless that is retired. ", ""}}
		if mayDeleteOffsets {
			pieces = append(pieces, link{"Delete its offsets…", buildURL("/group:delete-offsets", "name", g.Group, "topic", topic)})
		}
		p.addLine("", pieces...)
	}
	return p
}

// positionCells returns the wait of a partition's oldest unread record, the age of its commit, and its member's fetch offset.
func positionCells(d *v1.GroupDiagnosis, p *v1.GroupPartition) []cell {
	all, at := d.GetAllPartitions(), &v1.UnreadPosition{}
	if i, ok := slices.BinarySearchFunc(all, p, func(at *v1.UnreadPosition, p *v1.GroupPartition) int {
		return cmp.Or(cmp.Compare(at.Topic, p.Topic), cmp.Compare(at.Partition, p.Partition))
	}); ok {
		at = all[i]
	}
	span := func(seconds *int64) cell {
		if seconds == nil {
			return optional(nil)
		}
		return numeric(diagnosis.Span(time.Duration(*seconds) * time.Second))
	}
	return []cell{span(at.WaitSeconds), span(at.CommitAgeSeconds), optional(at.FetchOffset)}
}

// deleteOffsetsForm offers the topics for which a group has offsets and no member. It returns nil if there are none.
func deleteOffsetsForm(g *v1.GroupDescription) *form {
	topic := field{Name: "topic", Label: "Topic", Kind: "choice"}
	skip := subscribedTopics(g)
	for _, p := range g.Partitions {
		if p.Committed != nil && !skip[p.Topic] {
			skip[p.Topic] = true
			topic.Choices = append(topic.Choices, p.Topic)
		}
	}
	if len(topic.Choices) == 0 {
		return nil
	}
	f := namedForm("/group:delete-offsets", g.Group, "Delete offsets…", topic)
	f.Danger = true
	return f
}

func subscribedTopics(g *v1.GroupDescription) map[string]bool {
	topics := map[string]bool{}
	for _, m := range g.Members {
		for _, topic := range m.Subscribed {
			topics[topic] = true
		}
		for topic := range m.Assignment {
			topics[topic] = true
		}
	}
	return topics
}

// deleteOffsets plans to delete a group's offsets for one topic.
func deleteOffsets(v *visit) (*plan, error) {
	name, topic := v.exact("name"), v.get("topic")
	v.Title = "Delete offsets of group " + exactName(name)
	v.Parent = link{exactName(name), groupPage(name)}
	if !topicname.IsLegal(topic) {
		return nil, invalid("select a topic")
	}
	found, err := v.describeGroups([]string{name}, topic)
	if err != nil {
		return nil, err
	}
	g := found[name]
	offsets := &table{Head: head("Topic", "Partition#", "Committed offset#", "Lag#")}
	depends := dependencies{}
	for _, p := range g.GetPartitions() {
		if p.Committed != nil {
			offsets.addRow(text(p.Topic), number(p.Partition), optional(p.Committed), optional(p.Lag))
			depends.on("the group's offsets", p.Partition, p.Committed)
		}
	}
	switch {
	case len(offsets.Rows) == 0:
		return nil, invalid("group %s has no offsets for topic %s", exactName(name), topic)
	case subscribedTopics(g)[topic]:
		return nil, invalid("members of group %s are subscribed to topic %s: stop them first", exactName(name), topic)
	case g.Type == "share" && g.MemberCount > 0:
		return nil, invalid("share group %s has members: stop them first", exactName(name))
	}
	preview := v.add("")
	preview.addLine("", link{fmt.Sprintf("These offsets will be deleted. If the group reads %s again, it starts as a new group does. This cannot be undone.", topic), ""})
	preview.Table = offsets
	v.Command = command("group", "delete-offsets", positional(name), "--topic="+topic)
	may := v.allowedWith(&v1.ListOperationsRequest{Groups: []string{name}, Topics: []string{topic}})
	request := &v1.DeleteOffsetsRequest{Group: name, Topics: []string{topic}}
	v.Curl = v.shell.curlJSON("POST", "/v1/groups"+segment(name)+"/offsets:delete", request, "group")
	return &plan{
		button: "Delete " + plural(len(offsets.Rows), "offset"), denied: !may.withGroup(name, "DELETE") || !may.with(topic, "READ"), depends: depends,
		apply: v.calling(v1.GroupServiceDeleteOffsetsProcedure, request), next: groupPage(name), done: "Offsets of topic " + topic + " deleted",
	}, nil
}
