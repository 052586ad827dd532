package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/kafkaproto"
)

// KeyOrder describes a share group that is ordered by key.
type KeyOrder struct {
	Queues []KeyQueue `json:"queues"`          // the longest ten, in the partitions whose look-ahead is known
	Notes  []string   `json:"notes,omitempty"` // for people: the causes of lag, and what is unknown
}

// KeyQueue is a record that blocks later records with its key.
type KeyQueue struct {
	Key         *string `json:"key,omitempty"` // the first 1,024 bytes; nil if it could not be read
	KeyEncoding string  `json:"keyEncoding,omitempty"`
	KeySize     *int32  `json:"keySize,omitempty"`
	Blocked     int     `json:"blocked"` // the records behind it, within the look-ahead
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Offset      int64   `json:"offset"`
	Deliveries  int32   `json:"deliveries"`
	State       string  `json:"state"`           // ready, locked, backoff, storing or dead_letter
	Until       string  `json:"until,omitempty"` // RFC 3339: the end of the lock or of the backoff
	MemberID    string  `json:"memberId,omitempty"`
	Host        string  `json:"host,omitempty"`
	ClientID    string  `json:"clientId,omitempty"`
}

// shareQuery gets from the leaders what a share group's records wait for.
type shareQuery struct {
	client    *kgo.Client
	group     *GroupDescription
	responses map[topicPartition]keyqueues.Response // of an ordered group
	failed    map[topicPartition]error
}

// addShareStates adds the backoffs and key queues of share groups. It has its own timeout, because a silent leader has used up the
// description's, and the other leaders can still respond.
func addShareStates(ctx context.Context, client *kgo.Client, timeout time.Duration, list GroupDescriptions) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	scanner := newRecordScanner(client, timeout)
	var errs []error
	for i := range list {
		d := &list[i]
		if d.Type != shareGroupType {
			continue
		}
		rows := map[topicPartition]*GroupPartition{}
		for j, p := range d.Partitions {
			if p.LogEnd != nil { // else the leader has just failed to respond
				rows[topicPartition{p.Topic, p.Partition}] = &d.Partitions[j]
			}
		}
		q := shareQuery{client: client, group: d, responses: map[topicPartition]keyqueues.Response{}}
		q.failed = q.query(ctx, rows, 1)
		if len(q.responses) > 0 || (d.Diagnosis != nil && d.Diagnosis.OrderedByKey) {
			errs = append(errs, q.addKeyOrder(ctx, rows, scanner))
		}
	}
	return errors.Join(errs...)
}

// query requests the backoffs and up to limit queues of each partition.
func (q *shareQuery) query(ctx context.Context, rows map[topicPartition]*GroupPartition, limit int) (failed map[topicPartition]error) {
	return queryLeaders(ctx, q.client, rows, func(_ *GroupPartition, p *kmsg.ListOffsetsRequestTopicPartition) {
		p.Timestamp = -1
		p.UnknownTags.Set(kafkaproto.TagWaiting, []byte(q.group.Group))
		keyqueues.Set(&p.UnknownTags, keyqueues.Request{Groups: []string{q.group.Group}, Limit: limit})
	}, func(row *GroupPartition, p *kmsg.ListOffsetsResponseTopicPartition) {
		row.Backoff = waitingIn(p)
		if resp := keyqueues.ResponseIn(&p.UnknownTags); len(resp.Groups) > 0 {
			q.responses[topicPartition{row.Topic, row.Partition}] = resp
		}
	})
}

// addKeyOrder follows a request for the longest queue of each partition. Only the partitions with the longest of those can have others
// that are listed, so the responses stay small for any number of partitions.
func (q *shareQuery) addKeyOrder(ctx context.Context, rows map[topicPartition]*GroupPartition, scanner *recordScanner) error {
	d := q.group
	candidates := map[topicPartition]*GroupPartition{}
	for _, queue := range q.longest() {
		p := topicPartition{queue.Topic, queue.Partition}
		candidates[p] = rows[p]
		delete(q.responses, p)
	}
	maps.Copy(q.failed, q.query(ctx, candidates, keyqueues.MaxListed))
	d.KeyOrder = &KeyOrder{Queues: q.longest()}
	q.addStates()
	var errs []error
	if failed := sortedKeys(q.failed); len(failed) > 0 {
		errs = append(errs, fmt.Errorf("read the key queues of group %s, %s: %w", d.Group, somePartitions(failed), q.failed[failed[0]]))
	}
	return errors.Join(append(errs, q.readKeys(ctx, scanner))...)
}

// longest returns the longest queues of the responses, without their keys.
func (q *shareQuery) longest() []KeyQueue {
	all := []KeyQueue{}
	for _, p := range sortedKeys(q.responses) {
		for _, from := range q.responses[p].Groups[q.group.Group].Queues {
			queue := KeyQueue{
				Blocked: from.Blocked, Topic: p.topic, Partition: p.partition, Offset: from.Offset, Deliveries: int32(from.Deliveries),
				State: from.State, MemberID: from.Member,
			}
			if from.Until != 0 {
				queue.Until = formatDue(from.Until)
			}
			all = append(all, queue)
		}
	}
	slices.SortStableFunc(all, func(a, b KeyQueue) int { return cmp.Compare(b.Blocked, a.Blocked) })
	all = all[:min(len(all), keyqueues.MaxListed)]
	for i := range all {
		if m := slices.IndexFunc(q.group.Members, func(m GroupMember) bool { return m.MemberID == all[i].MemberID }); m >= 0 {
			all[i].Host, all[i].ClientID = q.group.Members[m].Host, q.group.Members[m].ClientID
		}
	}
	return all
}

// addStates sets the look-ahead of each partition, and explains those that are not open.
func (q *shareQuery) addStates() {
	d := q.group
	byState := map[keyqueues.State][]topicPartition{}
	var silent []topicPartition
	for i := range d.Partitions {
		row := &d.Partitions[i]
		p := topicPartition{row.Topic, row.Partition}
		a, responded := q.responses[p].Groups[d.Group]
		row.LookAhead = cmp.Or(a.State, keyqueues.Unknown)
		if responded {
			byState[a.State] = append(byState[a.State], p)
		} else {
			silent = append(silent, p)
		}
	}
	for _, state := range keyqueues.Stopped {
		if len(byState[state]) > 0 {
			d.KeyOrder.note(state.Explain(somePartitions(byState[state])))
		}
	}
	if unloaded := byState[keyqueues.Unknown]; len(unloaded) > 0 {
		d.KeyOrder.note("the queues of " + somePartitions(unloaded) + " are unknown until a member fetches from the leader")
	}
	if len(silent) > 0 {
		d.KeyOrder.note("the queues of " + somePartitions(silent) + " are unknown, because the leader did not report them")
	}
}

// readKeys reads the keys of the listed queues from the log. A record that is deleted or cannot be decoded has none.
func (q *shareQuery) readKeys(ctx context.Context, scanner *recordScanner) error {
	order := q.group.KeyOrder
	offsets := map[topicPartition][]OffsetRange{}
	queues := map[recordPosition]*KeyQueue{}
	for i, queue := range order.Queues {
		p := topicPartition{queue.Topic, queue.Partition}
		offsets[p] = append(offsets[p], OffsetRange{queue.Offset, queue.Offset + 1})
		queues[recordPosition{p, queue.Offset}] = &order.Queues[i]
	}
	var denied []topicPartition
	var errs []error
	for _, p := range sortedKeys(offsets) {
		if !q.responses[p].MayRead {
			denied = append(denied, p)
			continue
		}
		slices.SortFunc(offsets[p], func(a, b OffsetRange) int { return cmp.Compare(a.Start, b.Start) })
		err := scanner.scan(ctx, p, offsets[p], func(_ kafkaproto.Batch, r kafkaproto.Record) error {
			queue := queues[recordPosition{p, int64(r.Offset)}]
			queue.Key, queue.KeyEncoding, queue.KeySize = previewOf(r.Key)
			return nil
		})
		if _, unreadable := errors.AsType[*unreadableBatchError](err); err != nil && !unreadable {
			errs = append(errs, fmt.Errorf("read the blocked keys of group %s, %v: %w", q.group.Group, p, err))
		}
	}
	if len(denied) > 0 {
		order.note("showing the keys needs READ on " + strings.Join(topicsOf(denied), ", "))
	}
	return errors.Join(errs...)
}

func (o *KeyOrder) note(text string) { o.Notes = append(o.Notes, text) }

// somePartitions names the first few partitions of a list.
func somePartitions(list []topicPartition) string {
	const maxNamed = 3
	var names []string
	for _, p := range list[:min(len(list), maxNamed)] {
		names = append(names, p.String())
	}
	if len(list) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), len(list)-maxNamed)
	}
	return strings.Join(names, ", ")
}
