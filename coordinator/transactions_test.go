package coordinator

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// heldVerifications holds the partitions' verification requests until the test completes them.
type heldVerifications chan func(error)

func (q heldVerifications) Verify(_ partition.VerifyRequest, done func(error)) { q <- done }

// enter submits an input to a partition's machine as part of producer 7's transaction.
func (n *node) enter(p int32, input any) *reply {
	r := &reply{t: n.t, ch: make(chan result, 2)}
	n.host.SubmitInTransaction(p, partition.VerifyRequest{TransactionalID: "mover", ProducerID: 7}, input,
		func(value any, err error) { r.ch <- result{value, err} })
	return r
}

func TestLostLeadershipDuringVerificationIsNotCoordinator(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		verifications := make(heldVerifications, 1)
		n := startNode(t, func(n *node) { n.verifier = verifications })
		n.topic(1)
		waiting := n.enter(0, set{"a", "1"})
		complete := <-verifications
		n.lead(2)
		waiting.fails(kafkaproto.ErrNotCoordinator)
		complete(nil)
		n.enter(0, set{"a", "1"}).fails(kafkaproto.ErrNotCoordinator)
	})
}
