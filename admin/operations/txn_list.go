package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/text/regex"
)

// ListTransactionsOptions selects the transactions to list. The coordinators apply all filters.
type ListTransactionsOptions struct {
	States      []string      // TransactionStates, in any case; empty: all
	ProducerIDs []int64       // empty: all
	LongerThan  time.Duration // only transactions that began longer ago; 0: all. Kafka 3.8 and later
	Pattern     string        // regular expression for the whole transactional id; empty: all. Kafka 4.1 and later
}

// TransactionStates are the states that a transactional id can be in.
var TransactionStates = []string{
	"CompleteAbort", "CompleteCommit", "Dead", "Empty", "Ongoing", "PrepareAbort", "PrepareCommit", "PrepareEpochFence",
}

// TransactionSummary is one row of the list.
type TransactionSummary struct {
	TransactionalID string `json:"transactionalId"`
	State           string `json:"state"`
	ProducerID      int64  `json:"producerId"`
	Coordinator     int32  `json:"coordinator"`
}

// TransactionList is sorted by transactional id.
type TransactionList []TransactionSummary

// ListTransactions queries every broker for the transactional ids that it coordinates (ListTransactions, key 66). If some brokers fail, it
// returns those of the others and an error that joins the reasons.
func ListTransactions(ctx context.Context, t Target, o ListTransactionsOptions) (TransactionList, error) {
	req, err := o.request()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return listTransactions(ctx, client, req)
}

func (o ListTransactionsOptions) request() (*kmsg.ListTransactionsRequest, error) {
	req := kmsg.NewPtrListTransactionsRequest()
	var err error
	if req.StateFilters, err = knownNames("state", o.States, TransactionStates); err != nil {
		return nil, err
	}
	if o.LongerThan < 0 {
		return nil, Usagef("the duration %v is negative", o.LongerThan)
	} else if o.LongerThan > 0 {
		req.DurationFilterMillis = o.LongerThan.Milliseconds()
	}
	if o.Pattern != "" {
		if _, err := regex.Names.Check(o.Pattern); err != nil {
			return nil, Usagef("pattern %.200q: %w", o.Pattern, err)
		}
		req.TransactionalIDPattern = &o.Pattern
	}
	req.ProducerIDFilters = o.ProducerIDs
	return req, nil
}

func listTransactions(ctx context.Context, client *kgo.Client, req *kmsg.ListTransactionsRequest) (TransactionList, error) {
	list := TransactionList{}
	var errs []error
	for _, shard := range client.RequestSharded(ctx, req) {
		err := shard.Err
		if err == nil {
			resp := shard.Resp.(*kmsg.ListTransactionsResponse)
			if err = checkTransactionFilters(req, resp); err == nil {
				for _, s := range resp.TransactionStates {
					list = append(list, TransactionSummary{s.TransactionalID, s.TransactionState, s.ProducerID, shard.Meta.NodeID})
				}
			}
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("list transactions of broker %d: %w", shard.Meta.NodeID, err))
		}
	}
	slices.SortFunc(list, func(a, b TransactionSummary) int { return cmp.Compare(a.TransactionalID, b.TransactionalID) })
	return list, errors.Join(errs...)
}

// checkTransactionFilters returns the error of a response, or one of its own if the broker did not apply a filter. An old broker never sees
// the filters that its version of the request lacks, and would list too much.
func checkTransactionFilters(req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) error {
	switch {
	case resp.ErrorCode != 0:
		return kafkaError(resp.ErrorCode, nil)
	case len(resp.UnknownStateFilters) > 0:
		return fmt.Errorf("the broker does not know the state %s", strings.Join(resp.UnknownStateFilters, ", "))
	case resp.Version < 1 && req.DurationFilterMillis >= 0:
		return errors.New("the broker is too old to filter transactions by duration")
	case resp.Version < 2 && req.TransactionalIDPattern != nil:
		return errors.New("the broker is too old to filter transactions by pattern")
	}
	return nil
}
