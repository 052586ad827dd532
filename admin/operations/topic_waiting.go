package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

var errPageFull = errors.New("the page is full")

// ListWaitingRecords returns a page of the records that wait for the delivery delay of one topic. It needs READ and DESCRIBE_CONFIGS on
// the topic. If some partitions fail, it returns the others and an error that joins the reasons.
func ListWaitingRecords(ctx context.Context, t Target, o WaitingOptions) (*WaitingPage, error) {
	page, err := o.newPage()
	if err != nil {
		return nil, err
	}
	if len(o.Topics) != 1 {
		return nil, Usagef("specify one topic")
	}
	topic := o.Topics[0].Topic
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	listCtx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	partitions, err := partitionsOf(listCtx, admin, o.Topics)
	if err != nil {
		return nil, prefixed("list waiting records", err)
	}
	configs, err := effectiveTopicConfigs(listCtx, admin, topic)
	if err != nil {
		return nil, fmt.Errorf("list waiting records of %s, which needs READ and DESCRIBE_CONFIGS on the topic: %w", topic, err)
	}
	delay := config.DeliveryDelay(configs)
	if delay == 0 {
		page.Note = fmt.Sprintf("topic %s has no %s", topic, config.DeliveryDelayKey)
		return page, nil
	}
	partitions = page.remaining(partitions)
	delayed := map[topicPartition]*delayedPartition{}
	for _, p := range partitions {
		delayed[p] = &delayedPartition{topicPartition: p, delay: delay}
	}
	failed := queryLeaders(listCtx, client, delayed, func(_ *delayedPartition, req *kmsg.ListOffsetsRequestTopicPartition) {
		req.Timestamp = -1
		req.UnknownTags.Set(kafkaproto.TagWaiting, nil)
	}, func(d *delayedPartition, resp *kmsg.ListOffsetsResponseTopicPartition) {
		d.dueOffset = resp.Offset
		d.waiting, _ = kafkaproto.WaitingIn(&resp.UnknownTags)
	})
	scanner := newRecordScanner(client, t.timeout())
	return page.fill(partitions, failed, func(p topicPartition) error { return delayed[p].addTo(ctx, page, scanner) })
}

// fill calls addPartition for the partitions that have not failed, until the page is full. It returns no page if errors leave it empty.
func (page *WaitingPage) fill(partitions []topicPartition, failed map[topicPartition]error, addPartition func(topicPartition) error) (*WaitingPage, error) {
	var errs []error
	for _, p := range partitions {
		err := failed[p]
		if err == nil {
			err = addPartition(p)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("list waiting records of %v: %w", p, err))
		}
		if page.Full() {
			break
		}
	}
	if len(errs) > 0 && len(page.Records) == 0 {
		return nil, errors.Join(errs...)
	}
	return page, errors.Join(errs...)
}

// effectiveTopicConfigs returns a topic's configs, including defaults.
func effectiveTopicConfigs(ctx context.Context, admin *kadm.Client, topic string) (map[string]string, error) {
	described, err := admin.DescribeTopicConfigs(ctx, topic)
	if err != nil {
		return nil, shardError(err)
	}
	resource, err := described.On(topic, nil)
	values := map[string]string{}
	for _, c := range resource.Configs {
		values[c.Key] = c.MaybeValue()
	}
	return values, firstOf(err, resource.Err)
}

// delayedPartition is a partition of a delayed topic, as its leader has described it.
type delayedPartition struct {
	topicPartition
	delay     time.Duration
	dueOffset int64
	waiting   kafkaproto.Waiting
}

func (d *delayedPartition) addTo(ctx context.Context, page *WaitingPage, scanner *recordScanner) error {
	waiting := OffsetRange{max(d.dueOffset, page.firstOffset(d.topicPartition)), d.dueOffset + d.waiting.Records}
	if waiting.Start >= waiting.End {
		return nil
	}
	due := int64(d.waiting.NextDue) // never decreases, because a batch cannot overtake an earlier one
	now := time.Now().UnixMilli()
	err := scanner.scan(ctx, d.topicPartition, []OffsetRange{waiting}, func(b kafkaproto.Batch, r kafkaproto.Record) error {
		// As in partition/delay.go, a batch waits one more millisecond, and a CreateTime in the future is ignored.
		if appended := int64(b.MaxTimestamp()); b.TimestampType() == kafkaproto.LogAppendTime || appended <= now {
			due = max(due, appended+d.delay.Milliseconds()+1)
		}
		row := page.add(recordPosition{d.topicPartition, int64(r.Offset)}, due)
		if row == nil {
			return errPageFull
		}
		row.setContent(r)
		return nil
	})
	if errors.Is(err, errPageFull) {
		return nil
	}
	return err
}
