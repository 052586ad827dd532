package rpc

import (
	"context"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
)

type transactionService struct{ s *Server }

var transactionColumns = map[string]func(*operations.TransactionSummary) column{
	"transactionalId": func(t *operations.TransactionSummary) column { return text(t.TransactionalID) },
	"state":           func(t *operations.TransactionSummary) column { return text(t.State) },
	"producerId":      func(t *operations.TransactionSummary) column { return number(t.ProducerID) },
	"coordinator":     func(t *operations.TransactionSummary) column { return number(int64(t.Coordinator)) },
}

// duration parses a field such as 15m. An empty field yields the default, otherwise.
func duration(field, text string, otherwise time.Duration) (time.Duration, error) {
	if text == "" {
		return otherwise, nil
	}
	d, err := timetext.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, invalid("%s: %.40q is not a duration such as 15m", field, text)
	}
	return d, nil
}

// ListTransactions implements v1.TransactionServiceHandler.
func (transactionService) ListTransactions(ctx context.Context, req *v1.ListTransactionsRequest) (*v1.ListTransactionsResponse, error) {
	longer, err := duration("longerThan", req.LongerThan, 0)
	if err != nil {
		return nil, err
	}
	found, err := operations.ListTransactions(ctx, target(ctx), operations.ListTransactionsOptions{
		States: req.States, ProducerIDs: req.ProducerIds, LongerThan: longer, Pattern: containing(req.Filter),
	})
	if len(found) == 0 && err != nil {
		return nil, err
	}
	resp := &v1.ListTransactionsResponse{Errors: errorsOf(err)}
	list, next, err := pageOf(req, req.OrderBy, found, func(t *operations.TransactionSummary) string { return t.TransactionalID }, transactionColumns)
	if err != nil {
		return nil, err
	}
	resp.NextPageToken = next
	return toResponse(resp, rows{"transactions": list})
}

// DescribeTransactions implements v1.TransactionServiceHandler.
func (transactionService) DescribeTransactions(ctx context.Context, req *v1.DescribeTransactionsRequest) (*v1.DescribeTransactionsResponse, error) {
	if err := checkNames("transactionalIds", req.TransactionalIds); err != nil {
		return nil, err
	}
	list, err := operations.DescribeTransactions(ctx, target(ctx), distinct(req.TransactionalIds))
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.DescribeTransactionsResponse{Errors: errorsOf(err)}, rows{"transactions": list})
}

// defaultMaxTimeout is the default of the brokers' transaction.max.timeout.ms.
const defaultMaxTimeout = 15 * time.Minute

// FindHangingTransactions implements v1.TransactionServiceHandler.
func (transactionService) FindHangingTransactions(ctx context.Context, req *v1.FindHangingTransactionsRequest) (*v1.FindHangingTransactionsResponse, error) {
	longest, err := duration("maxTimeout", req.MaxTimeout, defaultMaxTimeout)
	if err != nil {
		return nil, err
	}
	partitions, err := parseSelections(req.Partitions)
	if err != nil {
		return nil, err
	}
	o := operations.FindHangingOptions{Partitions: partitions, Broker: -1, MaxTimeout: longest}
	if req.Broker != nil {
		o.Broker = *req.Broker
	}
	list, err := operations.FindHangingTransactions(ctx, target(ctx), o)
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.FindHangingTransactionsResponse{Errors: errorsOf(err)}, rows{"transactions": list})
}

// AbortTransaction implements v1.TransactionServiceHandler.
func (transactionService) AbortTransaction(ctx context.Context, req *v1.AbortTransactionRequest) (*v1.AbortTransactionResponse, error) {
	selection, err := selected(req.Topic, []int32{req.Partition})
	if err != nil {
		return nil, err
	}
	if req.StartOffset < 0 {
		return nil, invalid("startOffset %d is negative", req.StartOffset)
	}
	aborted, err := operations.AbortTransaction(ctx, target(ctx), operations.AbortTransactionOptions{
		Partition: selection[0], StartOffset: req.StartOffset, ProducerID: -1, ProducerEpoch: -1, CoordinatorEpoch: -1,
	})
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.AbortTransactionResponse{}, aborted)
}

// TerminateTransactions implements v1.TransactionServiceHandler.
func (transactionService) TerminateTransactions(ctx context.Context, req *v1.TerminateTransactionsRequest) (*v1.TerminateTransactionsResponse, error) {
	if err := checkNames("transactionalIds", req.TransactionalIds); err != nil {
		return nil, err
	}
	list, err := operations.TerminateTransactions(ctx, target(ctx), req.TransactionalIds)
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.TerminateTransactionsResponse{Errors: errorsOf(err)}, rows{"transactions": list})
}
