package markerchannel

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// This file is the server side: it handles requests from other nodes and from clients.

// WriteMarkers writes the markers of a WriteTxnMarkers request to the partitions that this node leads. done is called
// once, when all have been committed or have failed, possibly before WriteMarkers returns. WriteMarkers may block while
// the storage engine is behind.
func (c *Courier) WriteMarkers(req *kmsg.WriteTxnMarkersRequest, done func(*kmsg.WriteTxnMarkersResponse)) {
	var results []*markerResult
	for i := range req.Markers {
		m := &req.Markers[i]
		for _, t := range m.Topics {
			for j, p := range t.Partitions {
				marker := partition.Marker{
					ProducerID: kafkaproto.ProducerID(m.ProducerID), ProducerEpoch: kafkaproto.ProducerEpoch(m.ProducerEpoch), Commit: m.Committed,
					CoordinatorEpoch: m.CoordinatorEpoch, Version: int16(m.TransactionVersion), DecidedAt: decidedAt(&m.UnknownTags),
				}
				marker.Token, marker.Conditional = tokenAt(&t.UnknownTags, j)
				results = append(results, &markerResult{marker: marker, at: machine.Place{Topic: t.Topic, Partition: p}})
			}
		}
	}
	var pending atomic.Int64
	pending.Store(1)
	completeOne := func() {
		if pending.Add(-1) == 0 {
			done(markersResponse(results))
		}
	}
	for _, w := range results {
		pending.Add(1)
		c.writeMarker(w.at, w.marker, false, func(err error) {
			w.err = err
			completeOne()
		})
	}
	completeOne()
}

// markerResult is the result of writing one marker of a request to one partition.
type markerResult struct {
	marker partition.Marker
	at     machine.Place
	err    error
}

// markersResponse builds a response that lists each producer, topic and partition once, as Kafka does. If the request
// has several markers for the same producer and partition, the response has the result of the last one.
func markersResponse(results []*markerResult) *kmsg.WriteTxnMarkersResponse {
	slices.SortStableFunc(results, func(a, b *markerResult) int {
		return cmp.Or(cmp.Compare(a.marker.ProducerID, b.marker.ProducerID), strings.Compare(a.at.Topic, b.at.Topic), cmp.Compare(a.at.Partition, b.at.Partition))
	})
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, w := range results {
		if n := len(resp.Markers); n == 0 || resp.Markers[n-1].ProducerID != int64(w.marker.ProducerID) {
			resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{ProducerID: int64(w.marker.ProducerID)})
		}
		m := &resp.Markers[len(resp.Markers)-1]
		if n := len(m.Topics); n == 0 || m.Topics[n-1].Topic != w.at.Topic {
			m.Topics = append(m.Topics, kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: w.at.Topic})
		}
		t := &m.Topics[len(m.Topics)-1]
		if n := len(t.Partitions); n == 0 || t.Partitions[n-1].Partition != w.at.Partition {
			t.Partitions = append(t.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{})
		}
		result := kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: w.at.Partition, ErrorCode: kafkaproto.Code(w.err)}
		if rejected, ok := errors.AsType[*partition.MarkerRejectedError](w.err); ok {
			appendToken(&result.UnknownTags, rejected.Token)
		}
		t.Partitions[len(t.Partitions)-1] = result
	}
	return resp
}

// writeMarker writes a marker to a partition that this node leads. If inline is true, the calling goroutine may do the
// write. A marker for a coordinator topic goes through the partition's shard, which must be the only writer of its log.
func (c *Courier) writeMarker(to machine.Place, marker partition.Marker, inline bool, done func(error)) {
	id, ok := c.idOf(to)
	if !ok {
		done(kafkaproto.ErrUnknownTopicOrPartition)
		return
	}
	var coordinators markerWriter
	switch to.Topic {
	case kafkaproto.OffsetsTopic:
		coordinators = c.Groups
	case kafkaproto.TransactionsTopic:
		coordinators = c.Transactions
	}
	if coordinators != nil {
		coordinators.AppendMarker(to.Partition, marker, func(err error) {
			// As in Kafka, the sender expects partition errors, not coordinator errors.
			if _, rejected := errors.AsType[*partition.MarkerRejectedError](err); retriable(err) && !rejected {
				err = kafkaproto.ErrNotLeaderOrFollower
			}
			done(err)
		})
		return
	}
	p, err := c.Partitions.Partition(id)
	if err != nil {
		done(kafkaproto.ErrUnknownTopicOrPartition) // as in Kafka, even if the partition exists on another node
		return
	}
	p.AppendMarker(partition.MarkerRequest{
		Marker: marker, Timeout: c.Settings().MarkerTimeout, Inline: inline, Done: func(r partition.AppendResult) { done(r.Err) },
	})
}

// AddPartitions passes one transaction of an AddPartitionsToTxn request to the local coordinator, which adds the
// partitions or only verifies them (VerifyOnly). done is called once, with an error for each partition in order, or
// with one error for all of them.
//
// version is the version of the request. From version 4 on, the sender is a broker. A broker adds partitions only under
// transaction version 2, and it retries on its own, so the coordinator does not delay its request.
func (c *Courier) AddPartitions(t *kmsg.AddPartitionsToTxnRequestTransaction, version int16, done func(errs []error, err error)) {
	_, shard, err := CoordinatorOf(c.Image(), t.TransactionalID)
	if err != nil {
		done(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	producer := machine.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}
	partitions := []machine.Place{}
	var tokens []uint64
	for _, topic := range t.Topics {
		for i, p := range topic.Partitions {
			partitions = append(partitions, machine.Place{Topic: topic.Topic, Partition: p})
			token, _ := tokenAt(&topic.UnknownTags, i)
			tokens = append(tokens, token)
		}
	}
	if t.VerifyOnly {
		c.Transactions.Submit(shard, txns.VerifyPartitions{TransactionalID: t.TransactionalID, Producer: producer, Partitions: partitions, Tokens: tokens},
			func(value any, err error) {
				errs, _ := value.([]error)
				done(errs, err)
			})
		return
	}
	in := txns.AddPartitions{TransactionalID: t.TransactionalID, Producer: producer, Partitions: partitions}
	if version >= firstInterBrokerVersion {
		in.Version, in.AtOnce = 2, true
	}
	c.Transactions.Submit(shard, in, func(_ any, err error) { done(make([]error, len(partitions)), err) })
}

// firstInterBrokerVersion is the first version of AddPartitionsToTxn that only brokers send.
const firstInterBrokerVersion = 4
