package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (f *franz) openTxn(ctx context.Context, id string, timeout time.Duration) (txnProducer, error) {
	client, err := f.open(kgo.TransactionalID(id), kgo.TransactionTimeout(timeout), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, err
	}
	if _, _, err := client.ProducerID(ctx); err != nil { // it would else ask for its id with the first record
		client.Close()
		return nil, err
	}
	return &franzTxn{f, client, id, map[string][16]byte{}}, nil
}

type franzTxn struct {
	lib      *franz
	client   *kgo.Client
	id       string
	topicIDs map[string][16]byte
}

func (t *franzTxn) begin() error { return t.client.BeginTransaction() }

func (t *franzTxn) produce(ctx context.Context, topic string, records []record) ([][2]int64, error) {
	return produceFranz(ctx, t.client, topic, records)
}

// addOffsets sends the two requests itself: the library does it only at the end of a GroupTransactSession, which mover.go has.
func (t *franzTxn) addOffsets(ctx context.Context, group string, offsets []committedOffset) error {
	id, epoch, err := t.client.ProducerID(ctx)
	if err != nil {
		return err
	}
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = t.id, id, epoch, group
	added, err := add.RequestWith(ctx, t.client)
	if err == nil {
		err = kerr.ErrorForCode(added.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("AddOffsetsToTxn: %w", err)
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = t.id, id, epoch, group
	if req.Topics, err = t.topics(ctx, offsets); err != nil {
		return err
	}
	resp, err := req.RequestWith(ctx, t.client)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}

// topics are offsets as the request has them: by name and, from version 6 on, by id.
func (t *franzTxn) topics(ctx context.Context, offsets []committedOffset) ([]kmsg.TxnOffsetCommitRequestTopic, error) {
	adm, err := t.lib.adm()
	if err != nil {
		return nil, err
	}
	var topics []kmsg.TxnOffsetCommitRequestTopic
	for _, o := range offsets {
		if _, known := t.topicIDs[o.topic]; !known {
			listed, err := adm.ListTopics(ctx, o.topic)
			if err != nil {
				return nil, err
			}
			t.topicIDs[o.topic] = listed[o.topic].ID
		}
		topic := kmsg.NewTxnOffsetCommitRequestTopic()
		topic.Topic, topic.TopicID = o.topic, t.topicIDs[o.topic]
		p := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = o.partition, o.offset
		topic.Partitions = append(topic.Partitions, p)
		topics = append(topics, topic)
	}
	return topics, nil
}

func (t *franzTxn) end(ctx context.Context, commit bool) error {
	if !commit {
		if err := t.client.AbortBufferedRecords(ctx); err != nil {
			return err
		}
	}
	return t.client.EndTransaction(ctx, kgo.TransactionEndTry(commit))
}

func (t *franzTxn) close() error {
	t.client.Close()
	return nil
}
