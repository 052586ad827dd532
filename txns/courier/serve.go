package courier

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/txns"
)

// The server side: handles requests from other nodes and admin clients.

// WriteMarkers writes the markers of a WriteTxnMarkers request to the partitions that this node leads. done is called once, when all are
// committed or have failed, perhaps before WriteMarkers returns. WriteMarkers may block while the storage engine is behind.
func (c *Courier) WriteMarkers(req *kmsg.WriteTxnMarkersRequest, done func(*kmsg.WriteTxnMarkersResponse)) {
	var written []*writtenMarker
	for i := range req.Markers {
		m := &req.Markers[i]
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				written = append(written, &writtenMarker{request: m, at: machine.Place{Topic: t.Topic, Partition: p}})
			}
		}
	}
	var missing atomic.Int64
	missing.Store(1)
	answered := func() {
		if missing.Add(-1) == 0 {
			done(markersResponse(written))
		}
	}
	for _, w := range written {
		missing.Add(1)
		c.writeMarker(w.at, txns.Marker{
			Producer: machine.Producer{ID: w.request.ProducerID, Epoch: w.request.ProducerEpoch}, Commit: w.request.Committed,
			CoordinatorEpoch: w.request.CoordinatorEpoch, Version: int16(w.request.TransactionVersion),
		}, false, func(err error) {
			w.code = kafkaproto.Code(err)
			answered()
		})
	}
	answered()
}

// writtenMarker is one partition's part of a marker in a request, and what became of it.
type writtenMarker struct {
	request *kmsg.WriteTxnMarkersRequestMarker
	at      machine.Place
	code    int16
}

// markersResponse has each producer, each of its topics and each partition once, as Kafka's has. If a request has several markers of a
// producer for the same partition, the last one is answered.
func markersResponse(written []*writtenMarker) *kmsg.WriteTxnMarkersResponse {
	slices.SortStableFunc(written, func(a, b *writtenMarker) int {
		return cmp.Or(cmp.Compare(a.request.ProducerID, b.request.ProducerID), strings.Compare(a.at.Topic, b.at.Topic), cmp.Compare(a.at.Partition, b.at.Partition))
	})
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, w := range written {
		if n := len(resp.Markers); n == 0 || resp.Markers[n-1].ProducerID != w.request.ProducerID {
			resp.Markers = append(resp.Markers, kmsg.WriteTxnMarkersResponseMarker{ProducerID: w.request.ProducerID})
		}
		m := &resp.Markers[len(resp.Markers)-1]
		if n := len(m.Topics); n == 0 || m.Topics[n-1].Topic != w.at.Topic {
			m.Topics = append(m.Topics, kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: w.at.Topic})
		}
		t := &m.Topics[len(m.Topics)-1]
		if n := len(t.Partitions); n == 0 || t.Partitions[n-1].Partition != w.at.Partition {
			t.Partitions = append(t.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: w.at.Partition})
		}
		t.Partitions[len(t.Partitions)-1].ErrorCode = w.code
	}
	return resp
}

// writeMarker writes a marker to a partition that this node leads, with inline on this goroutine. In the topics of coordinators it goes through
// the partition's coordinator.
func (c *Courier) writeMarker(to machine.Place, m txns.Marker, inline bool, done func(error)) {
	marker := partition.Marker{
		ProducerID: kafkaproto.ProducerID(m.Producer.ID), ProducerEpoch: kafkaproto.ProducerEpoch(m.Producer.Epoch), Commit: m.Commit,
		CoordinatorEpoch: m.CoordinatorEpoch, Version: m.Version,
	}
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
			if passes(err) { // as in Kafka: the coordinator of transactions does not know these
				err = kafkaproto.ErrNotLeaderOrFollower
			}
			done(err)
		})
		return
	}
	p, err := c.Partitions.Partition(id)
	if err != nil {
		done(kafkaproto.ErrUnknownTopicOrPartition) // as in Kafka, also if another node has it
		return
	}
	p.AppendMarker(partition.MarkerRequest{
		Marker: marker, Timeout: c.Settings().MarkerTimeout, Inline: inline, Done: func(r partition.AppendResult) { done(r.Err) },
	})
}

// AddPartitions asks the coordinator on this node to add partitions to a transaction, or whether they are in it (VerifyOnly). done is called
// once with an error for each partition in order, or one that is for all of them. version is that of the AddPartitionsToTxn request: from 4
// on another node has sent it, which repeats the question instead of having it wait here.
func (c *Courier) AddPartitions(t *kmsg.AddPartitionsToTxnRequestTransaction, version int16, done func(each []error, err error)) {
	_, shard, err := CoordinatorOf(c.Image(), t.TransactionalID)
	if err != nil {
		done(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	producer := machine.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}
	places := []machine.Place{}
	for _, topic := range t.Topics {
		for _, p := range topic.Partitions {
			places = append(places, machine.Place{Topic: topic.Topic, Partition: p})
		}
	}
	if t.VerifyOnly {
		c.Transactions.Submit(shard, txns.VerifyPartitions{TransactionalID: t.TransactionalID, Producer: producer, Partitions: places},
			func(value any, err error) {
				each, _ := value.([]error)
				done(each, err)
			})
		return
	}
	in := txns.AddPartitions{TransactionalID: t.TransactionalID, Producer: producer, Partitions: places}
	if version >= betweenBrokers {
		in.Version, in.AtOnce = 2, true
	}
	c.Transactions.Submit(shard, in, func(_ any, err error) { done(make([]error, len(places)), err) })
}

// betweenBrokers is the first version of AddPartitionsToTxn that only brokers send.
const betweenBrokers = 4
