package broker

// ListTransactions (key 66): the transactional ids that this broker coordinates (KIP-664)
//
// Versions: 0-2. A filter by duration (KIP-994) from 1, by a pattern of the id (KIP-1152) from 2.
//
// Behaviour:
//   - Unknown state filters are listed in the response, and match nothing.
//   - The pattern is a regular expression of RE2 for the whole id. One that can't be read is INVALID_REGULAR_EXPRESSION.
//   - Ids that the client may not describe are omitted.

import (
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/txns"
)

func handleListTransactions(s *Server, r *request) {
	req := r.req.(*kmsg.ListTransactionsRequest)
	resp := kmsg.NewPtrListTransactionsResponse()
	input := txns.List{ProducerIDs: req.ProducerIDFilters, LongerThan: -1}
	for _, name := range req.StateFilters {
		if txns.KnownState(name) {
			input.States = append(input.States, name)
		} else if !slices.Contains(resp.UnknownStateFilters, name) {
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
	if req.Version >= 2 && textOf(req.TransactionalIDPattern) != "" {
		pattern, err := regexp.Compile("^(?:" + *req.TransactionalIDPattern + ")$")
		if err != nil {
			resp.ErrorCode = kafkaproto.ErrInvalidRegularExpression.Num
			r.reply(resp)
			return
		}
		input.Matches = pattern.MatchString
	}
	s.listTransactions(r, resp, input)
}

func (s *Server) listTransactions(r *request, resp *kmsg.ListTransactionsResponse, input txns.List) {
	if _, ok := s.txns.Partitions(); !ok { // the topic does not exist, so no transactional id does
		r.reply(resp)
		return
	}
	s.txns.Each(input, func(values []any, err error) {
		for _, v := range values {
			listed, listErr := answerOf[[]txns.Description](v, err)
			if err = listErr; err != nil {
				break
			}
			for _, t := range listed {
				if r.may(describeTransactionalID, t.TransactionalID) {
					resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
						TransactionalID: t.TransactionalID, ProducerID: t.Producer.ID, TransactionState: t.State,
					})
				}
			}
		}
		if err != nil {
			resp.ErrorCode, resp.TransactionStates = kafkaproto.Code(err), nil
		}
		r.reply(resp)
	})
}
