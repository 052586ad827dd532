package broker

// ListTransactions (key 66): lists the transactional ids that this broker coordinates (KIP-664)
//
// Versions: 0-2. A duration filter (KIP-994) from 1, an id pattern (KIP-1152) from 2.
//
// Behaviour:
//   - Unknown state filters are listed in the response, and match nothing.
//   - The pattern is an RE2 regular expression that must match the whole id. It gets INVALID_REGULAR_EXPRESSION if it
//     is malformed, or exceeds the limits of regex.Names or maxMatchCost.
//   - Ids that the client may not describe are omitted.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/text/regex"
	"github.com/streambus/streambus/kafkaproto"
)

func handleListTransactions(s *Server, r *request) {
	req := r.req.(*kmsg.ListTransactionsRequest)
	resp := kmsg.NewPtrListTransactionsResponse()
	input := txns.List{LongerThan: -1}
	seen := map[string]bool{}
	for _, name := range req.StateFilters {
		if seen[name] {
			continue
		}
		seen[name] = true
		if txns.KnownState(name) {
			input.States = append(input.States, name)
		} else {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	if len(req.StateFilters) > 0 && len(input.States) == 0 {
		r.reply(resp)
		return
	}
	if req.Version >= 1 && req.DurationFilterMillis >= 0 {
		input.LongerThan = time.Duration(min(req.DurationFilterMillis, maxRetentionMillis)) * time.Millisecond
	}
	listed, err := s.listTransactions(r, input)
	slices.Sort(req.ProducerIDFilters)
	listed = slices.DeleteFunc(listed, func(t txns.Description) bool {
		_, selected := slices.BinarySearch(req.ProducerIDFilters, t.Producer.ID)
		return !selected && len(req.ProducerIDFilters) > 0 || !r.may(describeTransactionalID, t.TransactionalID)
	})
	if pattern := textOf(req.TransactionalIDPattern); err == nil && pattern != "" {
		listed, err = s.memory.matchTransactions(listed, pattern)
	}
	resp.ErrorCode = kafkaproto.Code(err)
	for _, t := range listed {
		resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
			TransactionalID: t.TransactionalID, ProducerID: t.Producer.ID, TransactionState: t.State,
		})
	}
	r.reply(resp)
}

// listTransactions waits for all coordinators. The caller applies the expensive filters, which must not delay a coordinator.
func (s *Server) listTransactions(r *request, input txns.List) (all []txns.Description, _ error) {
	if _, ok := s.txns.Partitions(); !ok { // without __transaction_state there are no transactional ids
		return nil, nil
	}
	var values []any
	done := make(chan error, 1)
	s.txns.Each(input, func(v []any, err error) {
		values = v
		done <- err
	})
	select {
	case err := <-done:
		if err != nil {
			return nil, err
		}
	case <-r.ctx.Done():
		return nil, kafkaproto.ErrCoordinatorNotAvailable
	}
	for _, v := range values {
		listed, err := typedReply[[]txns.Description](v, nil)
		if err != nil {
			return nil, err
		}
		all = append(all, listed...)
	}
	return all, nil
}

// A pattern may take maxMatchCost steps, about a second, plus matchCostPerID for each transactional id.
const maxMatchCost, matchCostPerID = 100_000_000, 20_000

// matchTransactions removes the transactional ids that do not match a pattern.
func (m *memoryPools) matchTransactions(listed []txns.Description, text string) ([]txns.Description, error) {
	m.patterns.Lock()
	defer m.patterns.Unlock()
	pattern, err := regex.Names.CompileWhole(text)
	cost := 0
	for _, t := range listed {
		cost += pattern.Cost(t.TransactionalID) - matchCostPerID
	}
	if err != nil || cost > maxMatchCost {
		return nil, kafkaproto.ErrInvalidRegularExpression
	}
	return slices.DeleteFunc(listed, func(t txns.Description) bool { return !pattern.MatchString(t.TransactionalID) }), nil
}
