package partition

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// conditionalMarker sends producer 1 a commit marker of transaction version 1. It returns the token of a rejection, or else 0.
func (n *testNode) conditionalMarker(p *Partition, token uint64) (wanted uint64) {
	n.t.Helper()
	r := newReply(n.t)
	p.AppendMarker(MarkerRequest{
		Marker: Marker{ProducerID: 1, Commit: true, CoordinatorEpoch: 5, Conditional: true, Token: token},
		Done:   func(res AppendResult) { r.results <- res }, Timeout: 1 << 40,
	})
	err := r.wait().Err
	if rejected, ok := errors.AsType[*MarkerRejectedError](err); ok {
		return rejected.Token
	}
	n.must(err)
	return 0
}

// sendV1 sends a batch of producer 1 under transaction version 1.
func (n *testNode) sendV1(p *Partition, sequence int32) *reply {
	return n.request(p, AppendRequest{
		Records: build(producer(1, 0, sequence, true), "x"), Acks: -1, Timeout: 1 << 40, Client: true, Version: 9, TransactionalID: "tx", CurrentLeaderEpoch: -1,
	})
}

// beginTransaction appends producer 1's first batch of a transaction, and returns the token that the coordinator gets.
func (n *testNode) beginTransaction(p *Partition, v *fakeVerifier, sequence int32) uint64 {
	first := n.sendV1(p, sequence)
	call := <-v.calls
	call.done(nil)
	first.waitOK()
	return call.Token
}

func TestLateMarkerDoesNotEndTheNextTransaction(t *testing.T) {
	for name, event := range map[string]func(*testNode){"same leader": func(*testNode) {}, "restarted leader": (*testNode).restart} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				n, p, v := startVerifying(t)
				first := n.beginTransaction(p, v, 0)
				for attempt := range 2 {
					if n.conditionalMarker(p, first) != 0 {
						t.Fatalf("attempt %d of the marker with the verified token is rejected", attempt)
					}
				}
				n.beginTransaction(p, v, 1)
				event(n)
				p = n.partition(p.id.Topic, 0)
				wanted := n.conditionalMarker(p, first)
				if wanted == 0 || n.conditionalMarker(p, 0) != wanted || p.TxnState(1, 0) != TxnOpen {
					t.Fatal("a marker without the transaction's token is accepted")
				}
				if n.conditionalMarker(p, wanted) != 0 || p.TxnState(1, 0) != TxnUnknown || p.verifications.tokens != nil {
					t.Error("the resent marker has not ended the transaction")
				}
			})
		})
	}
}

func TestLateMarkerDoesNotRejectTheNextTransactionsFirstBatch(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		first := n.beginTransaction(p, v, 0)
		n.conditionalMarker(p, first)
		next := n.sendV1(p, 1)
		call := <-v.calls
		if n.conditionalMarker(p, first) != call.Token {
			t.Error("the late marker is accepted")
		}
		call.done(nil)
		next.waitOK()
	})
}

func TestFormerCoordinatorLearnsNoToken(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n, p, v := startVerifying(t)
		n.conditionalMarker(p, n.beginTransaction(p, v, 0))
		n.beginTransaction(p, v, 1)
		wantErr(t, p.CheckMarker(&Marker{ProducerID: 1, CoordinatorEpoch: 4, Conditional: true}), kafkaproto.ErrTransactionCoordinatorFenced)
	})
}
