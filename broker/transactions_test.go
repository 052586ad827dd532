package broker

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// txnProducer is a client with a transactional id.
type txnProducer struct {
	*client
	id       string
	producer int64
	epoch    int16
	sequence int32
}

// initProducer makes a producer, and the coordinators' topic with the first one.
func (b *testBroker) initProducer(id string) *txnProducer {
	b.t.Helper()
	c := b.dial()
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorType, find.CoordinatorKeys = 6, transactionCoordinator, []string{id}
	mustBeCode(b.t, "find", roundTrip[*kmsg.FindCoordinatorResponse](c, find).Coordinators[0].ErrorCode, nil)
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 5, &id, 60_000
	resp := roundTrip[*kmsg.InitProducerIDResponse](c, req)
	mustBeCode(b.t, "init", resp.ErrorCode, nil)
	return &txnProducer{client: c, id: id, producer: resp.ProducerID, epoch: resp.ProducerEpoch}
}

// send produces a batch in a transaction of version 2, and returns the error's code.
func (p *txnProducer) send(value string) int16 {
	batch := buildBatch(func(b *kafkaproto.Builder) {
		b.ProducerID, b.ProducerEpoch = kafkaproto.ProducerID(p.producer), kafkaproto.ProducerEpoch(p.epoch)
		b.BaseSequence, b.Transactional = p.sequence, true
	}, value)
	req := produceRequest("t", 0, batch)
	req.Version, req.TransactionID = 12, &p.id
	code := p.produce(req).ErrorCode
	if code == 0 {
		p.sequence++
	}
	return code
}

func (p *txnProducer) end(commit bool) int16 {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = 5, p.id, p.producer, p.epoch, commit
	resp := roundTrip[*kmsg.EndTxnResponse](p.client, req)
	if resp.ErrorCode == 0 {
		p.producer, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, 0
	}
	return resp.ErrorCode
}

func TestTransactionsFollowOneAnother(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		p := b.initProducer("mover")
		for i := range 50 {
			mustBeCode(t, "send", p.send("x"), nil)
			mustBeCode(t, "end", p.end(i%2 == 0), nil)
		}
		if p.epoch != 50 {
			t.Errorf("epoch %d after 50 transactions", p.epoch)
		}
	})
}

func TestTheTopicOfTheCoordinatorsHasKafkasConfigs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		b.initProducer("x")
		want := map[string]string{
			"cleanup.policy": "compact", "compression.type": "uncompressed", "unclean.leader.election.enable": "false",
			"segment.bytes": "104857600",
		}
		if got := b.quorum.Image().Config(controller.TopicConfig, kafkaproto.TransactionsTopic); !maps.Equal(got, want) {
			t.Errorf("configs %v, want %v", got, want)
		}
		if got := shownRow(b.dial().describe(topicType, kafkaproto.TransactionsTopic)["min.insync.replicas"]); got != "1 DEFAULT min.insync.replicas=1/DEFAULT" {
			t.Errorf("min.insync.replicas is %s", got)
		}
	})
}
