package link

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

func TestLedgerKnowsAnIdleTransactionUntilItsTimeout(t *testing.T) {
	now := time.Unix(1e9, 0)
	c := clientLedger{now: func() time.Time { return now }, maxTransaction: 15 * time.Minute}
	isDirect := func(epoch kafkaproto.ProducerEpoch) bool {
		r, known := c.report(), knownClients{forwarded: map[clientKey]bool{}, transactions: map[clientKey]bool{}}
		known.add(r)
		p := partitionReport{Open: []copying.OpenTransaction{{Producer: 7}}, OpenEpochs: []kafkaproto.ProducerEpoch{epoch}}
		return slices.Equal(known.directTransactions(&p), p.Open)
	}
	c.NoteTransaction(7, 3)
	now = now.Add(14 * time.Minute)
	if isDirect(3) || !isDirect(4) {
		t.Errorf("the forwarded instance is direct: %v; its successor: %v", isDirect(3), isDirect(4))
	}
	now = now.Add(3 * time.Minute)
	if !isDirect(3) || len(c.transactions) > 0 {
		t.Errorf("after the timeout, the ledger has %v", c.transactions)
	}
}

func TestCommandIsRepeatedOnlyAfterAConflict(t *testing.T) {
	results := []error{kafkaproto.ErrInvalidUpdateVersion.With("modified concurrently"), kafkaproto.ErrInvalidRequest, nil}
	s := &Service{Options: Options{CatchUp: func(context.Context) {}}}
	_, err := repeatedOnConflict(func(*Service, context.Context, *request) (any, error) {
		next := results[0]
		results = results[1:]
		return nil, next
	})(s, t.Context(), &request{})
	if err != kafkaproto.ErrInvalidRequest {
		t.Errorf("got %v, want the result of the second attempt", err)
	}
}
