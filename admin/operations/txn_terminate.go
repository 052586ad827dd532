package operations

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TerminatedTransaction is a transactional id whose producer was fenced.
type TerminatedTransaction struct {
	TransactionalID string `json:"transactionalId"`
	Before          string `json:"before"` // its state until then
	ProducerID      int64  `json:"producerId"`
}

// TerminatedTransactions are in the order of the request.
type TerminatedTransactions []TerminatedTransaction

// TerminateTransactions acts as a new producer with each transactional id (InitProducerID, key 22): the coordinator aborts any open
// transaction, and fences the old producer. If some fail, it returns the others and an error that joins the reasons.
func TerminateTransactions(ctx context.Context, t Target, ids []string) (TerminatedTransactions, error) {
	if len(ids) == 0 {
		return nil, Usagef("specify the transactional ids to terminate")
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	ids = Distinct(ids)
	found, failed := describeTransactions(ctx, client, ids) // InitProducerID would create an unknown id
	list := TerminatedTransactions{}
	var errs []error
	for _, id := range ids {
		d, ok := found[id]
		err := failed[id]
		if ok {
			err = fence(ctx, client, &d)
		}
		if !ok || err != nil {
			errs = append(errs, fmt.Errorf("terminate transaction %s: %w", id, orMissing(err)))
			continue
		}
		list = append(list, TerminatedTransaction{id, d.State, d.ProducerID})
	}
	return list, errors.Join(errs...)
}

// fencePause is how long fence waits for the markers of a transaction that is ending.
const fencePause = 50 * time.Millisecond

func fence(ctx context.Context, client *kgo.Client, d *TransactionDescription) error {
	for {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis = &d.TransactionalID, d.TimeoutMs
		resp, err := req.RequestWith(ctx, client)
		if err == nil {
			err = kafkaError(resp.ErrorCode, nil)
		}
		if !errors.Is(err, kerr.ConcurrentTransactions) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(fencePause):
		}
	}
}
