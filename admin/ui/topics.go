package ui

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/kafkaproto"
)

// topics shows a page of topics, and the forms that delete and create them.
func topics(v *visit) error {
	v.Title = "Topics"
	request := &v1.ListTopicsRequest{Filter: v.get("filter"), Internal: v.get("internal") != "", OrderBy: v.get("order"), PageToken: v.get("page")}
	internal := ""
	if request.Internal {
		internal = "true"
	}
	pattern := ""
	if request.Filter != "" {
		pattern = "(?i).*" + regexpQuote(request.Filter) + ".*"
	}
	v.Command = command(append([]string{"topic", "list"}, append(flags("--topic", pattern), when(request.Internal, "--internal")...)...)...)
	v.Curl = v.curl("/v1/topics", "filter", request.Filter, "internal", internal, "orderBy", request.OrderBy)
	v.add("").Form = &form{To: "/topics", Button: "Show", Fields: []field{
		{Name: "filter", Label: "Name contains", Kind: "search", Live: true, Class: "grow", Value: request.Filter},
		{Name: "internal", Label: "Also internal topics", Kind: "check", Value: "true", Checked: request.Internal},
	}}
	found, err := ask[*v1.ListTopicsResponse](v, v1.TopicServiceListTopicsProcedure, request)
	if err != nil {
		return err
	}
	names := make([]string, len(found.Topics))
	for i, t := range found.Topics {
		names[i] = t.Name
	}
	details, err := v.describe(names)
	if err != nil {
		return err
	}
	list := v.add("")
	list.Table = &table{Head: head("", "Name", "Partitions#", "Replicas#", "Written, last hour#", "Records#", "State"), Empty: "There is no such topic that you may see."}
	for i, order := range map[int]string{1: "", 2: "-partitions", 3: "-replicationFactor"} {
		list.Table.Head[i].To = address("/topics", "filter", request.Filter, "internal", internal, "order", order)
	}
	may, lines := v.allowed(names...), v.lines(&v1.ReadHistoryRequest{Metrics: []string{"bytes.in"}, Topics: names})
	deletes := false
	for _, t := range found.Topics {
		tick := cell{}
		if may.with(t.Name, "DELETE") {
			tick, deletes = cell{Check: "topic", Text: t.Name}, true
		}
		row := []cell{tick, {Text: t.Name, To: topicPage(t.Name, "")}, number(t.Partitions), number(t.ReplicationFactor)}
		list.Table.Rows = append(list.Table.Rows, append(row, append([]cell{lines.cell("bytes.in", t.Name)}, stateOf(details[t.Name])...)...))
	}
	v.turn(list.Table, found.NextPageToken)
	if deletes {
		list.Form = &form{To: "/topics:delete", Post: true, Button: "Delete ticked topics …", Danger: true}
	}
	if may.withCluster("CREATE") || may.withAnyTopic("CREATE") {
		create := v.add("New topic")
		create.Folded, create.Form = true, v.topicForm()
		if len(found.Topics) == 0 && request.Filter == "" {
			create.Folded, list.Table.Empty = false, "There is no topic that you may see yet. Make the first one here, or with: streambus topic create orders"
		}
	}
	return nil
}

func when(is bool, words ...string) []string {
	if is {
		return words
	}
	return nil
}

// regexpQuote escapes what a name of a topic may have and an expression reads in another way.
func regexpQuote(s string) string { return strings.ReplaceAll(s, ".", `\.`) }

// describe returns the partitions of topics by the topics' names.
func (v *visit) describe(names []string) (map[string]*v1.TopicDescription, error) {
	if len(names) == 0 {
		return nil, nil
	}
	found, err := ask[*v1.DescribeTopicsResponse](v, v1.TopicServiceDescribeTopicsProcedure, &v1.DescribeTopicsRequest{Topics: names, WithoutConfigs: true})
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

// stateOf returns two cells: how many records a topic has, and what is wrong with it. Compaction and transactions leave gaps in the offsets, so
// the number may be too high.
func stateOf(t *v1.TopicDescription) []cell {
	if t == nil {
		return []cell{{Text: "–", Class: "number"}, text("–")}
	}
	var records int64
	leaderless, lagging, unknown := 0, 0, false
	for _, p := range t.Partitions {
		switch {
		case p.Leader < 0:
			leaderless++
		case len(p.Isr) < len(p.Replicas):
			lagging++
		}
		if p.Start == nil || p.End == nil {
			unknown = true
			continue
		}
		records += *p.End - *p.Start
	}
	count := number(records)
	if unknown {
		count.Text = "at least " + count.Text
	}
	var wrong []string
	if leaderless > 0 {
		wrong = append(wrong, plural(leaderless, "partition")+" without leader")
	}
	if lagging > 0 {
		wrong = append(wrong, plural(lagging, "partition")+" with replicas out of sync")
	}
	if len(wrong) == 0 {
		return []cell{count, text("well")}
	}
	return []cell{count, {Text: strings.Join(wrong, ", "), Class: "bad", To: topicPage(t.Name, "/partitions")}}
}

func (v *visit) topicForm() *form {
	return &form{To: "/topics", Post: true, Button: "Create …", Fields: []field{
		{Name: "topic", Label: "Name", Value: v.r.PostForm.Get("topic"), Required: true},
		{Name: "partitions", Label: "Partitions", Kind: "number", Value: v.r.PostForm.Get("partitions"), Hint: "as the brokers say"},
		{Name: "replicas", Label: "Replicas of each", Kind: "number", Value: v.r.PostForm.Get("replicas"), Hint: "as the brokers say"},
		{Name: "configs", Label: "Configs, one in a line", Kind: "area", Value: v.r.PostForm.Get("configs"), Hint: "retention.ms=86400000"},
	}}
}

// createTopic shows what would be created, and then creates it.
func createTopic(v *visit) error {
	v.Title = "New topic"
	request, err := v.topicToCreate()
	if err == nil {
		var made *v1.CreateTopicResponse
		if made, err = ask[*v1.CreateTopicResponse](v, v1.TopicServiceCreateTopicProcedure, request); err == nil && !request.DryRun {
			v.goTo = topicPage(request.Topic, "")
			return nil
		} else if err == nil {
			v.planTopic(request, made)
			return nil
		}
	}
	v.add("").Form = v.topicForm()
	return err
}

func (v *visit) topicToCreate() (*v1.CreateTopicRequest, error) {
	request := &v1.CreateTopicRequest{Topic: v.get("topic"), Configs: map[string]string{}, DryRun: !v.sure()}
	for name, to := range map[string]*int32{"partitions": &request.Partitions, "replicas": &request.ReplicationFactor} {
		if v.get(name) == "" {
			continue
		}
		n, err := strconv.ParseInt(v.get(name), 10, 32)
		if err != nil || n < 1 {
			return nil, invalid("%s: %.40q is not a number above 0", name, v.get(name))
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
		request.Configs[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return request, nil
}

func (v *visit) planTopic(request *v1.CreateTopicRequest, made *v1.CreateTopicResponse) {
	words := append([]string{"topic", "create", given(request.Topic)}, flags("--partitions", v.get("partitions"), "--replication-factor", v.get("replicas"))...)
	plan := v.add("")
	plan.Table = &table{Head: head("", "Value"), Rows: [][]cell{{text("Name"), text(request.Topic)}}}
	if made.Partitions != nil {
		plan.Table.Rows = append(plan.Table.Rows, []cell{text("Partitions"), number(*made.Partitions)})
	}
	if made.ReplicationFactor != nil {
		plan.Table.Rows = append(plan.Table.Rows, []cell{text("Replicas of each"), number(*made.ReplicationFactor)})
	}
	for _, name := range slices.Sorted(maps.Keys(request.Configs)) {
		words = append(words, flags("--config", name+"="+request.Configs[name])...)
		plan.Table.Rows = append(plan.Table.Rows, []cell{text(name), text(request.Configs[name])})
	}
	v.confirm(v.add(""), "Create")
	v.Command, v.Curl = command(words...), v.curlJSON("POST", "/v1/topics", request, "dryRun")
}

// deleteTopics shows what would be lost, and then deletes it.
func deleteTopics(v *visit) error {
	v.Title = "Delete topics"
	request := &v1.DeleteTopicsRequest{Topics: v.r.PostForm["topic"], DryRun: !v.sure()}
	if len(request.Topics) == 0 {
		return invalid("no topic was ticked")
	}
	answer, err := ask[*v1.DeleteTopicsResponse](v, v1.TopicServiceDeleteTopicsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(answer.Errors)
	if v.sure() {
		if len(answer.Errors) == 0 {
			v.goTo = "/topics"
			return nil
		}
		v.add("").say("", link{"Deleted: " + strings.Join(answer.Deleted, ", "), ""})
		return nil
	}
	if len(answer.Deleted) == 0 {
		return nil
	}
	details, err := v.describe(answer.Deleted)
	if err != nil {
		return err
	}
	plan := v.add("")
	plan.say("", link{fmt.Sprintf("%s would be deleted with all records. There is no way back.", plural(len(answer.Deleted), "topic")), ""})
	plan.Table = &table{Head: head("Name", "Partitions#", "Records#", "State")}
	for _, name := range answer.Deleted {
		partitions := cell{Text: "–", Class: "number"}
		if d := details[name]; d != nil {
			partitions = number(len(d.Partitions))
		}
		plan.Table.Rows = append(plan.Table.Rows, append([]cell{{Text: name, To: topicPage(name, "")}, partitions}, stateOf(details[name])...))
	}
	v.r.Form["topic"] = answer.Deleted
	v.confirm(v.add(""), "Delete "+plural(len(answer.Deleted), "topic"))
	words := []string{"topic", "delete"}
	for _, name := range answer.Deleted {
		words = append(words, given(name))
	}
	v.Command = command(words...)
	v.Curl = v.curlDelete("/v1/topics"+segment(answer.Deleted[0]), "topics", answer.Deleted[1:])
	return nil
}

func invalid(format string, args ...any) error {
	return kafkaproto.ErrInvalidRequest.With(format, args...)
}
