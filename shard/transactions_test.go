package shard

import (
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// questions keeps what partitions ask the coordinators of transactions, until the test answers.
type questions chan func(error)

func (q questions) Verify(_ partition.VerifyRequest, done func(error)) { q <- done }

// enter gives an input to a partition's machine as part of producer 7's transaction.
func (n *node) enter(p int32, input any) *reply {
	r := &reply{t: n.t, ch: make(chan answered, 2)}
	n.host.SubmitInTransaction(p, partition.VerifyRequest{TransactionalID: "mover", ProducerID: 7}, input,
		func(value any, err error) { r.ch <- answered{value, err} })
	return r
}

func TestLeadershipThatGoesWhileATransactionIsLookedUpIsToldAsACoordinators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := make(questions, 1)
		n := startNode(t, func(n *node) { n.verifier = asked })
		n.topic(1)
		waiting := n.enter(0, set{"a", "1"})
		answer := <-asked
		n.lead(2)
		waiting.fails(kafkaproto.ErrNotCoordinator)
		answer(nil)
		n.enter(0, set{"a", "1"}).fails(kafkaproto.ErrNotCoordinator)
	})
}
