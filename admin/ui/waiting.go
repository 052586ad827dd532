package ui

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// waitingStats sums the waiting records of partitions, and names the earliest due time. It returns nothing if the feature is off.
func waitingStats[P any](label string, partitions []P, of func(P) *v1.WaitingRecords) []stat {
	var enabled bool
	var records int64
	var next time.Time
	for _, p := range partitions {
		w := of(p)
		if w == nil {
			continue
		}
		enabled = true
		records += w.Records
		if due, err := time.Parse(time.RFC3339, w.GetNextDue()); err == nil && (next.IsZero() || due.Before(next)) {
			next = due
		}
	}
	if !enabled {
		return nil
	}
	due := orDash("")
	if !next.IsZero() {
		due = timestamp(timestamppb.New(next))
	}
	return []stat{{label, number(records)}, {"Next due", due}}
}

// backoffSummary returns nil for a group without a redelivery backoff.
func backoffSummary(g *v1.GroupDescription) *part {
	stats := waitingStats("Waiting", g.Partitions, (*v1.GroupPartition).GetBackoff)
	if stats == nil {
		return nil
	}
	summary := &part{Heading: "Redelivery backoff", Stats: stats}
	var paused []string
	for _, p := range g.Partitions {
		if p.Backoff.GetAtLimit() {
			paused = append(paused, fmt.Sprintf("%s:%d", p.Topic, p.Partition))
		}
	}
	if len(paused) > 0 {
		summary.addLine("caution", link{"New records are paused, because the backoff limit is reached: " + shortened(strings.Join(paused, ", "), shortValue), ""})
	}
	summary.addLine("", link{"List the records in backoff", buildURL("/group/waiting", "name", g.Group)})
	return summary
}

// topicWaiting lists the records of a delayed topic that are not due yet.
func topicWaiting(v *visit) error {
	name := v.topic()
	token := v.get("page")
	v.Command = command(append([]string{"topic", "waiting", positional(name)}, flags("--page-token", token)...)...)
	v.Curl = v.shell.curl("/v1/topics"+segment(name)+"/waiting", "pageToken", token)
	if _, err := v.describeTopic(name); err != nil {
		return err
	}
	found, err := invoke[*v1.WaitingPage](v, v1.WaitingServiceListWaitingRecordsProcedure, &v1.ListWaitingRecordsRequest{Topic: name, PageToken: token})
	if err != nil {
		return err
	}
	listWaiting(v, found, false)
	return nil
}

// groupWaiting lists a share group's records in redelivery backoff.
func groupWaiting(v *visit) error {
	name := v.exact("name")
	token := v.get("page")
	v.Title = "Records in backoff"
	v.Parent = link{name, groupPage(name)}
	v.Command = command(append([]string{"group", "waiting", positional(name)}, flags("--page-token", token)...)...)
	v.Curl = v.shell.curl("/v1/groups"+segment(name)+"/waiting", "pageToken", token)
	found, err := invoke[*v1.WaitingPage](v, v1.WaitingServiceListBackoffRecordsProcedure, &v1.ListBackoffRecordsRequest{Group: name, PageToken: token})
	if err != nil {
		return err
	}
	listWaiting(v, found, true)
	return nil
}

func listWaiting(v *visit, found *v1.WaitingPage, backoff bool) {
	v.errors(found.Errors)
	t := waitingTable(found.Records, backoff)
	if found.Note != nil {
		t.Empty = "No records are waiting: " + *found.Note + "."
	}
	v.paginate(t, found.GetNextPageToken())
	v.add("").Table = t
}

func waitingTable(records []*v1.WaitingRecord, backoff bool) *table {
	t := &table{Head: head("Due", "Partition:offset", "Key", "Value"), Empty: "No records are waiting."}
	if backoff {
		t.Head = head("Due", "Topic", "Partition:offset", "Deliveries#", "Key", "Value")
	}
	for _, r := range records {
		parsed, _ := time.Parse(time.RFC3339, r.Due)
		due := timestamp(timestamppb.New(parsed))
		position := cell{Text: fmt.Sprintf("%d:%d", r.Partition, r.Offset), To: recordPage(r.Topic, r.Partition, r.Offset), Class: "place"}
		cells := []cell{due, position}
		if backoff {
			cells = []cell{due, {Text: r.Topic, To: topicPage(r.Topic, "")}, position, number(r.GetDeliveries())}
		}
		if !r.GetUnread() {
			cells = append(cells, previewCell(r.Key, r.KeyEncoding), previewCell(r.Value, r.ValueEncoding))
		}
		t.addRow(cells...)
	}
	return t
}

func previewCell(preview, encoding *string) cell {
	if preview == nil {
		return cell{Text: brief(nil, nil), Class: "code null"}
	}
	b := []byte(*preview)
	if encoding != nil {
		b, _ = base64.StdEncoding.DecodeString(*preview) // the API has encoded it
	}
	return cell{Text: brief(b, nil), Class: "code"}
}

// showWaitingRecord reports whether an offset waits for its topic's delivery delay. If so, it adds the due time to the page.
func showWaitingRecord(v *visit, topic string, partition int32, offset int64) (bool, error) {
	t, err := v.describeTopic(topic)
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(t.Partitions, func(p *v1.Partition) bool {
		return p.Partition == partition && offset >= p.GetEnd() && offset < p.GetEnd()+p.Waiting.GetRecords()
	}) {
		return false, nil
	}
	position := fmt.Sprintf("%s:%d:%d", topic, partition, offset)
	v.Command = command("topic", "waiting", positional(topic), "--page-token="+position, "--page-size=1")
	v.Curl = v.shell.curl("/v1/topics"+segment(topic)+"/waiting", "pageToken", position, "pageSize", "1")
	request := &v1.ListWaitingRecordsRequest{Topic: topic, Partitions: []int32{partition}, PageToken: position, PageSize: 1}
	found, err := invoke[*v1.WaitingPage](v, v1.WaitingServiceListWaitingRecordsProcedure, request)
	switch {
	case denied(err):
		v.add("").addLine("", link{"Record " + position + " is stored, and waits for the topic's delivery delay. Reading it before it is due needs DESCRIBE_CONFIGS on the topic.", ""})
	case err != nil:
		return false, err
	case len(found.Records) == 0 || found.Records[0].Offset != offset: // a transaction marker, or due by now
		return false, nil
	default:
		shown := v.add("")
		shown.addLine("", link{"Record " + position + " is stored, and waits for the topic's delivery delay. Consumers receive it when it is due.", ""})
		shown.Table = waitingTable(found.Records, false)
	}
	return true, nil
}

// waitingCaution warns that a read of a delayed topic ends before its waiting records.
func waitingCaution(t *v1.TopicDescription) []line {
	var records int64
	for _, p := range t.Partitions {
		records += p.GetWaiting().GetRecords()
	}
	if records == 0 {
		return nil
	}
	return []line{{"caution", []link{{"Searches, exports and replays omit " + plural(int(records), "waiting record") + ".", ""}}}}
}
