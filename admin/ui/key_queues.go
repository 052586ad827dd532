package ui

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// shortKey is the bytes of a key that a row shows. The link to its record has the rest.
const shortKey = 60

// keyQueuesPart shows the longest queues of a share group that is ordered by key. It returns nil for other groups.
func keyQueuesPart(order *v1.KeyOrder) *part {
	if order == nil {
		return nil
	}
	p := &part{Heading: "Blocked keys"}
	for _, note := range order.Notes {
		p.addLine("caution", link{capitalized(note) + ".", ""})
	}
	if len(order.Queues) == 0 && len(order.Notes) > 0 { // some may be unknown
		return p
	}
	p.Table = &table{
		Class: "dense",
		Head:  head("Key", "Blocked#", "Topic", "Partition:offset", "Deliveries#", "State", "Until", "Member"),
		Empty: "The group is ordered by key, and no key is blocked.",
	}
	for _, q := range order.Queues {
		key, until := orDash(""), orDash("")
		if q.Key != nil {
			key = cell{Text: cmp.Or(shortened(previewCell(q.Key, q.KeyEncoding).Text, shortKey), `""`), Class: "code long"}
		}
		if at, err := time.Parse(time.RFC3339, q.GetUntil()); err == nil {
			until = timestamp(timestamppb.New(at))
		}
		member := cell{Text: cmp.Or(exactName(q.GetMemberId()), "–"), Note: strings.TrimSpace(exactName(q.GetClientId()) + " " + q.GetHost())}
		p.Table.addRow(key, number(q.Blocked), cell{Text: q.Topic, To: topicPage(q.Topic, "")},
			cell{Text: fmt.Sprintf("%d:%d", q.Partition, q.Offset), To: recordPage(q.Topic, q.Partition, q.Offset), Class: "place"},
			number(q.Deliveries), text(capitalized(strings.ReplaceAll(q.State, "_", " "))), until, member)
	}
	return p
}
