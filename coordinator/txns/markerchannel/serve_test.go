package markerchannel

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// coordinators fakes the coordinators of one topic, and records the partitions that markers were written to.
type coordinators struct {
	marked  []int32
	rejects map[int32]error
}

func (c *coordinators) AppendMarker(partition int32, _ partition.Marker, done func(error)) {
	c.marked = append(c.marked, partition)
	done(c.rejects[partition])
}

func (c *coordinators) Submit(int32, any, func(any, error)) {}

func (c *coordinators) SubmitContinued(int32, any, func(any, error)) {}

// markerRow is a marker for one partition, or for none if it has no topic.
type markerRow struct {
	producer  int64
	topic     string
	partition int32
}

func markersOf(rows ...markerRow) *kmsg.WriteTxnMarkersRequest {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	for _, row := range rows {
		m := kmsg.WriteTxnMarkersRequestMarker{ProducerID: row.producer}
		if row.topic != "" {
			m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: row.topic, Partitions: []int32{row.partition}}}
		}
		req.Markers = append(req.Markers, m)
	}
	return req
}

// As in Kafka, the response lists each producer, topic and partition once.
func TestMarkersResponseIsGroupedByProducerAndTopic(t *testing.T) {
	c := &Courier{Image: func() *controller.Image { return imageOf(t, "t", 1) }}
	var got *kmsg.WriteTxnMarkersResponse
	c.WriteMarkers(markersOf(markerRow{7, "u", 0}, markerRow{producer: 8}, markerRow{9, "u", 1}, markerRow{7, "u", 3}, markerRow{7, "u", 0}, markerRow{7, "v", 0}),
		func(resp *kmsg.WriteTxnMarkersResponse) { got = resp })
	missing := func(partition int32) kmsg.WriteTxnMarkersResponseMarkerTopicPartition {
		return kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: partition, ErrorCode: kafkaproto.ErrUnknownTopicOrPartition.Num}
	}
	want := []kmsg.WriteTxnMarkersResponseMarker{
		{ProducerID: 7, Topics: []kmsg.WriteTxnMarkersResponseMarkerTopic{
			{Topic: "u", Partitions: []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{missing(0), missing(3)}},
			{Topic: "v", Partitions: []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{missing(0)}},
		}},
		{ProducerID: 9, Topics: []kmsg.WriteTxnMarkersResponseMarkerTopic{
			{Topic: "u", Partitions: []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{missing(1)}},
		}},
	}
	if !reflect.DeepEqual(got.Markers, want) {
		t.Errorf("got  %+v\nwant %+v", got.Markers, want)
	}
}

// A coordinator that finds records in its partition that it has not written must be reloaded.
func TestMarkersForCoordinatorTopicGoThroughShard(t *testing.T) {
	for _, name := range []string{kafkaproto.OffsetsTopic, kafkaproto.TransactionsTopic} {
		its, others := &coordinators{rejects: map[int32]error{1: kafkaproto.ErrCoordinatorLoadInProgress}}, &coordinators{}
		c := &Courier{Image: func() *controller.Image { return imageOf(t, name, 1, 1) }, Groups: its, Transactions: others}
		if name == kafkaproto.TransactionsTopic {
			c.Groups, c.Transactions = others, its
		}
		c.WriteMarkers(markersOf(markerRow{7, name, 0}, markerRow{7, name, 1}), func(resp *kmsg.WriteTxnMarkersResponse) {
			if rows := resp.Markers[0].Topics[0].Partitions; rows[0].ErrorCode != 0 || rows[1].ErrorCode != kafkaproto.ErrNotLeaderOrFollower.Num {
				t.Errorf("%s: answered %+v", name, rows)
			}
		})
		if len(its.marked) != 2 || len(others.marked) != 0 {
			t.Errorf("%s: its coordinators have written markers to %v, others to %v", name, its.marked, others.marked)
		}
	}
}
