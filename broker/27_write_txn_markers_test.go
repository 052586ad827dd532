package broker

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// markerConn sends another node's markers to the test's broker.
type markerConn struct{ c *client }

func (m markerConn) Do(_ context.Context, _ int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	req.SetVersion(2)
	return roundTrip[*kmsg.WriteTxnMarkersResponse](m.c, req), nil
}

func TestMarkerFromAnotherNodeNeedsTheTransactionsToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		p := b.initProducer("mover")
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.Version, find.CoordinatorKeys = 6, []string{"g"}
		mustBeCode(t, "find", roundTrip[*kmsg.FindCoordinatorResponse](p.client, find).Coordinators[0].ErrorCode, nil)
		mustBeCode(t, "send", p.send("x"), nil)
		commit := &kmsg.TxnOffsetCommitRequest{
			Version: 5, TransactionalID: p.id, Group: "g", ProducerID: p.producer, ProducerEpoch: p.epoch, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}}}},
		}
		testwait.Until(t, "the offset commit", func() bool {
			return roundTrip[*kmsg.TxnOffsetCommitResponse](p.client, commit).Topics[0].Partitions[0].ErrorCode == 0
		})
		n, _ := b.groups.Partitions()
		remote := b.newCourier()
		remote.NodeID, remote.Peers = 2, markerConn{b.dial()}
		for _, to := range []machine.Place{{Topic: "t"}, {Topic: kafkaproto.OffsetsTopic, Partition: kafkaproto.CoordinatorPartition("g", n)}} {
			deliver := func(token uint64) (response any, open bool) {
				marker := txns.Marker{Producer: machine.Producer{ID: p.producer, Epoch: p.epoch}, Commit: true, Token: token}
				responses := make(chan any)
				remote.Deliver([]machine.Send{{To: to, Message: marker}}, false, func(_ int, response any, err error) {
					if err != nil {
						t.Errorf("%v: %v", to, err)
					}
					responses <- response
				})
				response = <-responses
				state := b.partition(to.Topic, to.Partition).TxnState(kafkaproto.ProducerID(p.producer), kafkaproto.ProducerEpoch(p.epoch))
				return response, state == partition.TxnOpen
			}
			response, open := deliver(7)
			rejected, ok := response.(txns.MarkerRejected)
			if !ok || !open {
				t.Fatalf("%v: a marker with another token got %v, and the transaction is open: %v", to, response, open)
			}
			if response, open = deliver(rejected.Token); response != nil || open {
				t.Errorf("%v: the resent marker got %v, and the transaction is open: %v", to, response, open)
			}
		}
	})
}
