package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

// pageSize is how many rows a list has.
const pageSize = 100

// groupsPerScan is the number of groups that one page searches for consumers of a topic.
const groupsPerScan = 1000

// topic begins a page about one topic and returns the topic's name.
func (v *visit) topic() string {
	name := v.r.PathValue("topic")
	v.Title = name
	v.Parent = link{"Topics", "/topics"}
	v.Tabs = []link{
		{"Records", topicPage(name, "")}, {"Partitions", topicPage(name, "/partitions")}, {"Clients", topicPage(name, "/clients")},
		{"Consumer groups", topicPage(name, "/groups")},
	}
	if v.mayDescribeConfigs(kmsg.ACLResourceTypeTopic, name) {
		v.Tabs = append(v.Tabs, link{"Configs", topicPage(name, "/configs")})
	}
	if v.Registry != nil {
		v.Tabs = append(v.Tabs, link{"Schema", topicPage(name, "/schema")})
	}
	v.Tabs = append(v.Tabs, link{"Iceberg", topicPage(name, "/iceberg")})
	return name
}

// describeTopic returns one topic with its partitions, and puts its summary on the page.
func (v *visit) describeTopic(name string) (*v1.TopicDescription, error) {
	found, err := invoke[*v1.DescribeTopicsResponse](v, v1.TopicServiceDescribeTopicsProcedure, &v1.DescribeTopicsRequest{Topics: []string{name}})
	if err != nil {
		return nil, err
	}
	v.errors(found.Errors)
	t := found.Topics[0]
	v.Summary = []stat{
		{"Status", topicStatus(t)}, {"Partitions", number(len(t.Partitions))}, {"Replication factor", number(t.ReplicationFactor)}, {"Records", recordCount(t)},
	}
	if stats := waitingStats("Waiting", t.Partitions, (*v1.Partition).GetWaiting); stats != nil {
		v.Summary = append(v.Summary, stats...)
		if tab := (link{"Waiting", topicPage(name, "/waiting")}); !slices.Contains(v.Tabs, tab) {
			v.Tabs = append(v.Tabs, tab)
		}
	}
	if p := t.Packing; p != nil {
		saving := operations.PackingSaving{Brokers: p.Brokers, ReceivedBytes: p.ReceivedBytes, SavedBytes: p.SavedBytes}
		percent, detail := saving.Describe(func(n int64) string { return formatBytes(float64(n)) })
		v.Summary = append(v.Summary, stat{"Saved by packing", cell{Text: percent, Note: detail}})
	}
	return t, nil
}

// partitions shows the partitions of a topic with their replicas.
func partitions(v *visit) error {
	name := v.topic()
	v.Command, v.Curl = command("partition", "describe", positional(name)), v.shell.curl("/v1/topics"+segment(name)+"/partitions")
	t, err := v.describeTopic(name)
	if err != nil {
		return err
	}
	v.include(chartsOf(v, &v1.ReadHistoryRequest{Metrics: []string{"bytes.in", "bytes.out", "size"}, Topics: []string{name}}, nil))
	list := v.add("Partitions")
	list.Table = &table{Head: head("Partition#", "Leader#", "Replicas", "ISR", "Log start offset#", "High watermark#", "Size#", "Replica lag")}
	request := &v1.DescribePartitionsRequest{Topic: name}
	for _, p := range currentPage(v, list.Table, t.Partitions) {
		request.Partitions = append(request.Partitions, p.Partition)
	}
	found, err := invoke[*v1.DescribePartitionsResponse](v, v1.TopicServiceDescribePartitionsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	for _, p := range found.Partitions {
		isr := orDash(ids(p.Isr))
		if len(p.Isr) < len(p.Replicas) {
			isr.Badge = warn
		}
		var lagging []string
		unknown := len(p.ReplicaStates) == 0
		for _, r := range p.ReplicaStates {
			switch {
			case r.Offline:
				lagging = append(lagging, fmt.Sprintf("broker %d: offline", r.Broker))
			case r.GetLag() > 0:
				lagging = append(lagging, fmt.Sprintf("broker %d: %s", r.Broker, grouped(r.GetLag())))
			case r.Lag == nil:
				unknown = true
			}
		}
		if unknown && len(lagging) == 0 {
			lagging = []string{"–"}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			{Text: grouped(int64(p.Partition)), To: buildURL(topicPage(name, ""), "partition", fmt.Sprint(p.Partition)), Class: "number"},
			node(p.Leader), orDash(ids(p.Replicas)), isr, optional(p.Start), optional(p.End), size(p.Size), text(strings.Join(lagging, ", ")),
		})
	}
	if !v.allowed(name).with(name, "ALTER") {
		return nil
	}
	more := v.add("Add partitions")
	more.Folded = true
	more.addLine("faint", link{"Adding partitions changes which partition a key maps to, and cannot be undone.", ""})
	more.Form = partitionsForm(name, "")
	return nil
}

func partitionsForm(topic, count string) *form {
	return &form{To: topicPage(topic, "/partitions"), Post: true, Button: "Add…", Fields: []field{
		{Name: "count", Label: "Total partitions", Kind: "number", Value: count, Required: true},
	}}
}

// addPartitions plans a higher partition count.
func addPartitions(v *visit) (*plan, error) {
	name := v.topic()
	if err := checkUnprotected(name); err != nil {
		return nil, err
	}
	count, err := strconv.ParseInt(v.get("count"), 10, 32)
	if err != nil || count < 1 {
		v.add("").Form = partitionsForm(name, v.get("count"))
		return nil, invalid("partitions: %.40q is not a positive integer", v.get("count"))
	}
	request := &v1.AlterTopicRequest{Topic: name, Partitions: int32(count)}
	response, err := dryRun[*v1.AlterTopicResponse](v, v1.TopicServiceAlterTopicProcedure, request)
	if err != nil {
		v.add("").Form = partitionsForm(name, v.get("count"))
		return nil, err
	}
	_, depends, err := v.lookUpTopics(name)
	if err != nil {
		return nil, err
	}
	preview := v.add("")
	preview.addLine("", link{fmt.Sprintf("Topic %s will grow from %s to %d. This cannot be undone.", name, plural(int(response.PartitionsBefore), "partition"), count), ""})
	preview.addLine("", link{"Keys will map to other partitions, so their new records are not ordered after the existing ones.", ""})
	v.Command = command("topic", "alter", positional(name), fmt.Sprintf("--partitions=%d", count))
	v.Curl = v.shell.curlJSON("PATCH", "/v1/topics"+segment(name), request, "topic")
	return &plan{
		button: "Add partitions", depends: depends.on("the partition count", response.PartitionsBefore),
		apply: v.calling(v1.TopicServiceAlterTopicProcedure, request), next: topicPage(name, "/partitions"),
		done: fmt.Sprintf("Topic %s grown from %d to %d partitions", name, response.PartitionsBefore, count),
	}, nil
}

// topicGroups shows the groups that have consumed from a topic, or are about to.
func topicGroups(v *visit) error {
	name := v.topic()
	v.Command, v.Curl = command("group", "describe", "--all"), v.shell.curl("/v1/groups")
	if _, err := v.describeTopic(name); err != nil {
		return err
	}
	found, err := invoke[*v1.ListGroupsResponse](v, v1.GroupServiceListGroupsProcedure, &v1.ListGroupsRequest{PageSize: groupsPerScan, PageToken: v.get("page")})
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Head: head("Group", "Type", "State", "Members#", "Partitions#", "Lag#"), Empty: "No consumer groups found for this topic."}
	v.paginate(list.Table, found.NextPageToken)
	if found.NextPageToken != "" {
		list.Table.Empty = fmt.Sprintf("None of these %d groups consumes this topic.", groupsPerScan)
	}
	details, err := v.describeGroups(namesOf(found.Groups), name)
	if err != nil {
		return err
	}
	for _, summary := range found.Groups {
		g := details[summary.Group]
		if g == nil {
			continue
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			{Text: g.Group, To: groupPage(g.Group)}, text(g.Type), stateBadge(g.State), number(g.MemberCount), number(len(g.Partitions)), totalLag(g),
		})
	}
	return nil
}

func namesOf(groups []*v1.Group) []string {
	names := make([]string, len(groups))
	for i, g := range groups {
		names[i] = g.Group
	}
	return names
}

// describeGroups returns groups by their names, with their members and offsets. If a topic is named, it returns those that read it.
func (v *visit) describeGroups(names []string, topic string) (map[string]*v1.GroupDescription, error) {
	if len(names) == 0 {
		return nil, nil
	}
	found, err := invoke[*v1.DescribeGroupsResponse](v, v1.GroupServiceDescribeGroupsProcedure, &v1.DescribeGroupsRequest{Groups: names, Topic: topic})
	if err != nil {
		return nil, err
	}
	v.errors(found.Errors)
	byName := map[string]*v1.GroupDescription{}
	for _, g := range found.Groups {
		byName[g.Group] = g
	}
	return byName, nil
}

// topicConfigs shows and changes the configs of a topic.
func topicConfigs(v *visit) error {
	name := v.topic()
	if _, err := v.describeTopic(name); err != nil && !denied(err) { // DESCRIBE_CONFIGS does not imply DESCRIBE
		return err
	}
	return v.configs("topic", name)
}
