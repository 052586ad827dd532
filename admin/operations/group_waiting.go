package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/backoffpage"
	"github.com/streambus/streambus/kafkaproto"
)

var (
	errBackoffsUnknown     = &brokerError{kerr.OffsetNotAvailable, "the leader does not know the backoffs until a member of the group fetches"}
	errBackoffsUnsupported = &brokerError{kerr.UnsupportedVersion, "the broker cannot list records in backoff: it is Apache Kafka or an older release"}
)

// ListBackoffRecords returns a page of a share group's records in redelivery backoff. It needs DESCRIBE on the group and READ on the
// topics. If some partitions fail, it returns the others and an error that joins the reasons.
func ListBackoffRecords(ctx context.Context, t Target, group string, o WaitingOptions) (*WaitingPage, error) {
	page, err := o.newPage()
	if err != nil {
		return nil, err
	}
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	listCtx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	offsets, err := sharePartitions(listCtx, admin, group)
	partitions := sortedKeys(offsets)
	if err == nil && len(o.Topics) > 0 {
		partitions, err = partitionsOf(listCtx, admin, o.Topics)
	}
	if err != nil {
		return nil, prefixed("list waiting records of group "+group, err)
	}
	partitions = slices.DeleteFunc(page.remaining(partitions), func(p topicPartition) bool { _, read := offsets[p]; return !read })

	l := backoffLister{group: group, page: page, scanner: newRecordScanner(client, t.timeout())}
	requests := map[topicPartition]backoffpage.Request{}
	for _, p := range partitions {
		requests[p] = backoffpage.Request{Group: group, From: page.firstOffset(p), Limit: 1}
	}
	first, failed := queryBackoffs(listCtx, client, requests)
	for p, resp := range first {
		if resp.Disabled {
			page.Note = fmt.Sprintf("group %s has no share.redelivery.backoff.ms", group)
			return page, nil
		}
		if at := offsets[p]; resp.Unknown && (at.Err != nil || at.StartOffset >= 0 && at.Lag != 0) { // otherwise no record is unfinished
			failed[p] = errBackoffsUnknown
		}
	}
	return page.fill(partitions, failed, func(p topicPartition) error { return l.addPartition(ctx, p, first[p].Ranges) })
}

// sharePartitions returns the partitions that a share group reads. It fails if there is no such share group.
func sharePartitions(ctx context.Context, admin *kadm.Client, group string) (map[topicPartition]kadm.ShareOffset, error) {
	described, err := admin.DescribeShareGroups(ctx, group)
	if err = firstOf(described[group].Err, shardError(err)); err != nil {
		return nil, err
	}
	all, err := admin.DescribeShareGroupOffsets(ctx, group)
	if err = firstOf(all[group].Err, shardError(err)); err != nil {
		return nil, err
	}
	offsets := map[topicPartition]kadm.ShareOffset{}
	all[group].Offsets.Each(func(o kadm.ShareOffset) { offsets[topicPartition{o.Topic, o.Partition}] = o })
	return offsets, nil
}

// queryBackoffs returns a response or an error for each partition.
func queryBackoffs(ctx context.Context, client *kgo.Client, requests map[topicPartition]backoffpage.Request) (map[topicPartition]backoffpage.Response, map[topicPartition]error) {
	keys := map[topicPartition]topicPartition{}
	for p := range requests {
		keys[p] = p
	}
	bodies := map[topicPartition][]byte{}
	failed := queryLeaders(ctx, client, keys, func(p topicPartition, req *kmsg.ListOffsetsRequestTopicPartition) {
		body, _ := json.Marshal(requests[p]) // a string and numbers always encode
		req.Timestamp = -1
		req.UnknownTags.Set(kafkaproto.TagBackoffs, body)
	}, func(p topicPartition, resp *kmsg.ListOffsetsResponseTopicPartition) {
		resp.UnknownTags.Each(func(tag uint32, value []byte) {
			if tag == kafkaproto.TagBackoffs {
				bodies[p] = value
			}
		})
	})
	responses := map[topicPartition]backoffpage.Response{}
	for p := range requests {
		var resp backoffpage.Response
		switch {
		case failed[p] != nil:
		case json.Unmarshal(bodies[p], &resp) != nil:
			failed[p] = errBackoffsUnsupported
		default:
			responses[p] = resp
		}
	}
	return responses, failed
}

// backoffLister fills a page with the records of a share group.
type backoffLister struct {
	group   string
	page    *WaitingPage
	scanner *recordScanner
}

// addPartition adds a partition's records, beginning with ranges, and then reads their keys and values.
func (l *backoffLister) addPartition(ctx context.Context, p topicPartition, ranges []backoffpage.Range) error {
	before := len(l.page.Records)
	listErr := l.addRanges(ctx, p, ranges)
	rows := map[int64]*WaitingRecord{}
	var offsets []OffsetRange
	for i := before; i < len(l.page.Records); i++ {
		row := &l.page.Records[i]
		rows[row.Offset] = row
		offsets = append(offsets, OffsetRange{row.Offset, row.Offset + 1})
	}
	return errors.Join(listErr, l.scanner.scan(ctx, p, offsets, func(_ kafkaproto.Batch, r kafkaproto.Record) error {
		rows[int64(r.Offset)].setContent(r)
		return nil
	}))
}

func (l *backoffLister) addRanges(ctx context.Context, p topicPartition, ranges []backoffpage.Range) error {
	ctx, cancel := context.WithTimeout(ctx, l.scanner.timeout)
	defer cancel()
	for len(ranges) > 0 {
		for _, r := range ranges {
			for offset := r.First; offset <= r.Last; offset++ {
				row := l.page.add(recordPosition{p, offset}, r.Due)
				if row == nil {
					return nil
				}
				row.Deliveries = new(int32(r.Deliveries))
			}
		}
		next := backoffpage.Request{Group: l.group, From: ranges[len(ranges)-1].Last + 1, Limit: l.page.size - len(l.page.Records) + 1}
		responses, failed := queryBackoffs(ctx, l.scanner.client, map[topicPartition]backoffpage.Request{p: next})
		switch {
		case failed[p] != nil:
			return failed[p]
		case responses[p].Unknown:
			return errBackoffsUnknown
		}
		ranges = responses[p].Ranges
	}
	return nil
}
