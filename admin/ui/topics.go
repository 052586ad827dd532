package ui

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// topics shows a page of topics, and the forms that delete and create them.
func topics(v *visit) error {
	v.Title = "Topics"
	request := &v1.ListTopicsRequest{Filter: v.get("filter"), Internal: v.get("internal") != "", OrderBy: v.get("order"), PageToken: v.get("page"), Details: true}
	request.UserTopicsFirst = true
	internal := ""
	if request.Internal {
		internal = "true"
	}
	pattern := ""
	if request.Filter != "" {
		pattern = "(?i).*" + regexp.QuoteMeta(request.Filter) + ".*"
	}
	v.Command = command(append([]string{"topic", "list"}, append(flags("--topic", pattern), when(request.Internal, "--internal")...)...)...)
	v.Curl = v.shell.curl("/v1/topics", "filter", request.Filter, "internal", internal, "orderBy", request.OrderBy, "details", "true", "userTopicsFirst", "true")
	v.add("").Form = &form{To: "/topics", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Class: "grow", Value: request.Filter},
		{Name: "internal", Label: "Show internal topics", Kind: "check", Value: "true", Checked: request.Internal},
		{Name: "order", Kind: "hidden", Value: request.OrderBy},
	}}
	found, err := invoke[*v1.ListTopicsResponse](v, v1.TopicServiceListTopicsProcedure, request)
	if err != nil {
		return err
	}
	names := make([]string, len(found.Topics))
	for i, t := range found.Topics {
		names[i] = t.Name
	}
	var may allowed
	var lines sparklines
	var calls callGroup
	calls.start(func() { may = v.allowed(names...) })
	calls.start(func() { lines = sparklinesOf(v, &v1.ReadHistoryRequest{Metrics: []string{"bytes.in"}, Topics: names}) })
	details, err := v.describe(names)
	calls.wait()
	if err != nil {
		return err
	}
	list := v.add("")
	if may.createsTopics() {
		v.Action = link{"New topic", "/topics:new"}
		if len(names) == 0 && request.Filter+request.PageToken == "" {
			list.Notice = &notice{Title: "No topics yet", Text: "Select New topic, or run:", Code: "streambus topic create orders"}
			return nil
		}
	}
	list.Table = &table{
		Class: "topics", Empty: "No topics found.",
		Head: head("", "Name", "Status", "Partitions#", "Replicas#", "Records#", "Size#", "Retention#", "Cleanup policy", "Bytes in (1h)#"),
	}
	v.sortable(list.Table, "name", map[string]string{
		"Name": "name", "Partitions": "-partitions", "Replicas": "-replicationFactor", "Size": "-sizeBytes", "Retention": "-retentionMs", "Cleanup policy": "cleanupPolicy",
	})
	for _, t := range found.Topics {
		checkbox := cell{}
		if may.with(t.Name, "DELETE") {
			checkbox = cell{Check: "topic", Text: t.Name}
			list.Form = &form{To: "/topics:delete", Post: true, Button: "Delete selected topics…", Danger: true}
		}
		name := cell{Text: t.Name, To: topicPage(t.Name, "")}
		if t.GetDiskless() {
			name.Note = "diskless"
		} else if t.GetTiered() {
			name.Note = "tiered"
		} else if t.Internal || t.Name == topicconfig.Topic {
			name.Note = "internal"
		}
		list.Table.addRow(checkbox, name, topicStatus(details[t.Name]), number(t.Partitions), number(t.ReplicationFactor), recordCount(details[t.Name]),
			size(t.SizeBytes), retention(t), orDash(t.GetCleanupPolicy()), lines.cell("bytes.in", t.Name))
	}
	v.paginate(list.Table, found.NextPageToken)
	return nil
}

// retention shows the time and size limits of a topic. They apply only with the delete policy.
func retention(t *v1.Topic) cell {
	if t.RetentionMs == nil {
		return optional(nil)
	}
	var limits []string
	if *t.RetentionMs >= 0 {
		limits = append(limits, formatMillis(*t.RetentionMs))
	}
	if t.RetentionBytes != nil && *t.RetentionBytes >= 0 {
		limits = append(limits, size(t.RetentionBytes).Text)
	}
	if len(limits) == 0 || !strings.Contains(t.GetCleanupPolicy(), "delete") {
		return numeric("Unlimited")
	}
	return numeric(strings.Join(limits, " / "))
}

func when[T any](is bool, items ...T) []T {
	if is {
		return items
	}
	return nil
}

// describe returns the partitions of topics by the topics' names.
func (v *visit) describe(names []string) (map[string]*v1.TopicDescription, error) {
	if len(names) == 0 {
		return nil, nil
	}
	found, err := invoke[*v1.DescribeTopicsResponse](v, v1.TopicServiceDescribeTopicsProcedure, &v1.DescribeTopicsRequest{Topics: names, WithoutConfigs: true})
	if err != nil {
		return nil, err
	}
	v.errors(found.Errors)
	byName := map[string]*v1.TopicDescription{}
	for _, t := range found.Topics {
		byName[t.Name] = t
	}
	return byName, nil
}

// recordCount is the sum of the offset ranges. Compaction and transaction markers make it an overestimate.
func recordCount(t *v1.TopicDescription) cell {
	var records int64
	known := 0
	for _, p := range t.GetPartitions() {
		if p.Start != nil && p.End != nil {
			records += *p.End - *p.Start + p.Waiting.GetRecords()
			known++
		}
	}
	switch known {
	case 0:
		return optional(nil)
	case len(t.Partitions):
		return number(records)
	}
	return numeric("≥ " + grouped(records))
}

// topicStatus counts the partitions that are in the worst state.
func topicStatus(t *v1.TopicDescription) cell {
	var offline, unavailable, underReplicated int
	for _, p := range t.GetPartitions() {
		switch {
		case p.Leader < 0:
			offline++
		case p.End == nil: // the leader does not respond
			unavailable++
		case len(p.Isr) < len(p.Replicas):
			underReplicated++
		}
	}
	switch {
	case t == nil:
		return badge(neutral, "Unknown")
	case offline > 0:
		return badge(bad, fmt.Sprintf("%d offline", offline))
	case unavailable > 0:
		return badge(bad, fmt.Sprintf("%d unavailable", unavailable))
	case underReplicated > 0:
		return badge(warn, fmt.Sprintf("%d under-replicated", underReplicated))
	}
	return badge(good, "In sync")
}

func newTopic(v *visit) error {
	v.Title = "New topic"
	v.Parent = link{"Topics", "/topics"}
	if !v.allowed().createsTopics() {
		return kafkaproto.ErrTopicAuthorizationFailed.With("creating a topic requires CREATE permission on the topic or the cluster")
	}
	v.add("").Form = topicForm(v.r.PostForm)
	return nil
}

func topicForm(posted url.Values) *form {
	return &form{To: "/topics", Post: true, Button: "Create…", Fields: []field{
		{Name: "topic", Label: "Name", Class: "grow", Value: posted.Get("topic"), Required: true},
		{Name: "partitions", Label: "Partitions", Kind: "number", Value: posted.Get("partitions"), Hint: "Broker default"},
		{Name: "replicas", Label: "Replication factor", Kind: "number", Value: posted.Get("replicas"), Hint: "Broker default"},
		{Name: "configs", Label: "Configs (one per line)", Kind: "area", Value: posted.Get("configs"), Hint: "e.g. retention.ms=3d"},
	}}
}

// createTopic plans a new topic.
func createTopic(v *visit) (*plan, error) {
	v.Title = "New topic"
	request, err := v.topicToCreate()
	var created *v1.CreateTopicResponse
	if err == nil {
		created, err = dryRun[*v1.CreateTopicResponse](v, v1.TopicServiceCreateTopicProcedure, request)
	}
	if err != nil {
		v.add("").Form = topicForm(v.r.Form)
		return nil, err
	}
	v.previewTopic(request, created)
	return &plan{
		button: "Create topic", additive: true, depends: dependencies{}.on("the broker defaults", created.Partitions, created.ReplicationFactor),
		apply: v.calling(v1.TopicServiceCreateTopicProcedure, request), next: topicPage(request.Topic, ""), done: "Topic " + request.Topic + " created",
	}, nil
}

func (v *visit) topicToCreate() (*v1.CreateTopicRequest, error) {
	request := &v1.CreateTopicRequest{Topic: v.get("topic"), Configs: map[string]string{}}
	for name, to := range map[string]*int32{"partitions": &request.Partitions, "replicas": &request.ReplicationFactor} {
		if v.get(name) == "" {
			continue
		}
		n, err := strconv.ParseInt(v.get(name), 10, 32)
		if err != nil || n < 1 {
			return nil, invalid("%s: %.40q is not a positive integer", name, v.get(name))
		}
		*to = int32(n)
	}
	for text := range strings.Lines(v.get("configs")) {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, invalid("configs: %.60q is not name=value", text)
		}
		name = strings.TrimSpace(name)
		if _, twice := request.Configs[name]; twice {
			return nil, invalid("configs: %.60q is given twice", name)
		}
		request.Configs[name] = resolveDuration(name, strings.TrimSpace(value))
	}
	return request, nil
}

func (v *visit) previewTopic(request *v1.CreateTopicRequest, created *v1.CreateTopicResponse) {
	words := append([]string{"topic", "create", positional(request.Topic)}, flags("--partitions", v.get("partitions"), "--replication-factor", v.get("replicas"))...)
	preview := v.add("")
	if created.Warning != nil {
		preview.Banner = &banner{warn, "No effect", *created.Warning}
	}
	preview.Table = &table{Head: head("Setting", "Value"), Rows: [][]cell{{text("Name"), text(request.Topic)}}}
	if created.Partitions != nil {
		preview.Table.Rows = append(preview.Table.Rows, []cell{text("Partitions"), text(fmt.Sprint(*created.Partitions))})
	}
	if created.ReplicationFactor != nil {
		preview.Table.Rows = append(preview.Table.Rows, []cell{text("Replication factor"), text(fmt.Sprint(*created.ReplicationFactor))})
	}
	for _, name := range slices.Sorted(maps.Keys(request.Configs)) {
		words = append(words, flags("--config", name+"="+request.Configs[name])...)
		preview.Table.Rows = append(preview.Table.Rows, []cell{text(name), configCell(name, request.Configs[name])})
	}
	v.Command, v.Curl = command(words...), v.shell.curlJSON("POST", "/v1/topics", request)
}

// deleteTopics plans to delete the selected topics.
func deleteTopics(v *visit) (*plan, error) {
	v.Title = "Delete topics"
	request := &v1.DeleteTopicsRequest{Topics: v.r.Form["topic"]}
	if len(request.Topics) == 0 {
		return nil, invalid("no topics selected")
	}
	if err := checkUnprotected(request.Topics...); err != nil {
		return nil, err
	}
	response, err := dryRun[*v1.DeleteTopicsResponse](v, v1.TopicServiceDeleteTopicsProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	if len(response.Deleted) == 0 {
		return nil, nil
	}
	found, err := invoke[*v1.DescribeTopicsResponse](v, v1.TopicServiceDescribeTopicsProcedure, &v1.DescribeTopicsRequest{Topics: response.Deleted, WithoutConfigs: true})
	if err != nil {
		return nil, err
	}
	details := map[string]*v1.TopicDescription{}
	depends := dependencies{}
	for _, t := range found.Topics {
		details[t.Name] = t
		depends.onTopic(t.Name, t.Id)
	}
	preview := v.add("")
	preview.addLine("", link{fmt.Sprintf("%s will be deleted, including all records. This cannot be undone.", plural(len(response.Deleted), "topic")), ""})
	preview.Table = &table{Head: head("Name", "Partitions#", "Records#", "Status")}
	for _, name := range response.Deleted {
		partitions := cell{Text: "–", Class: "number"}
		if d := details[name]; d != nil {
			partitions = number(len(d.Partitions))
			depends.on("whether topic "+name+" is empty", recordCount(d).Text == "0")
		}
		preview.Table.Rows = append(preview.Table.Rows, []cell{{Text: name, To: topicPage(name, "")}, partitions, recordCount(details[name]), topicStatus(details[name])})
	}
	request.Topics = response.Deleted
	words := []string{"topic", "delete"}
	for _, name := range response.Deleted {
		words = append(words, positional(name))
	}
	v.Command = command(words...)
	v.Curl = v.shell.curlDelete("/v1/topics"+segment(response.Deleted[0]), "topics", response.Deleted[1:])
	done := plural(len(request.Topics), "topic") + " (" + firstNames(request.Topics) + ") deleted"
	return &plan{button: "Delete " + plural(len(request.Topics), "topic"), depends: depends, next: "/topics", done: done, apply: func(ctx context.Context) error {
		response, err := invokeContext[*v1.DeleteTopicsResponse](ctx, v, v1.TopicServiceDeleteTopicsProcedure, request)
		if err == nil {
			v.errors(response.Errors)
			v.add("").addLine("", link{"Deleted: " + strings.Join(response.Deleted, ", "), ""})
		}
		return err
	}}, nil
}

func invalid(format string, args ...any) error {
	return kafkaproto.ErrInvalidRequest.With(format, args...)
}
