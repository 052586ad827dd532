package ui

import (
	"fmt"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

func (v *visit) transactions(title string) {
	v.Title = title
	v.Tabs = []link{{"Transactional ids", "/transactions"}, {"Hanging", "/transactions/hanging"}}
}

// transactions shows a page of transactional ids and what is open under them.
func transactions(v *visit) error {
	v.transactions("Transactions")
	request := &v1.ListTransactionsRequest{Filter: v.get("filter"), LongerThan: v.get("longer"), PageToken: v.get("page")}
	state := v.get("state")
	if state != "" && state != "all" {
		request.States = []string{state}
	}
	states := strings.Join(request.States, ",")
	v.Command = command(append([]string{"txn", "list"}, flags("--state", states, "--longer-than", request.LongerThan)...)...)
	v.Curl = v.curl("/v1/transactions", "filter", request.Filter, "states", states, "longerThan", request.LongerThan)
	v.add("").Form = &form{To: "/transactions", Button: "Show", Fields: []field{
		{Name: "filter", Label: "Id contains", Kind: "search", Live: true, Value: request.Filter},
		{Name: "state", Label: "State", Kind: "choice", Value: state, Choices: []string{"all", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Empty", "Dead", "PrepareEpoch"}},
		{Name: "longer", Label: "Open for longer than", Value: request.LongerThan, Hint: "15m"},
	}}
	found, err := ask[*v1.ListTransactionsResponse](v, v1.TransactionServiceListTransactionsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Head: head("Id", "State", "Began", "Open for#", "Partitions", "Producer#", "Coordinator#", ""), Empty: "There is no such transactional id that you may see."}
	v.turn(list.Table, found.NextPageToken)
	if len(found.Transactions) == 0 {
		if request.Filter+request.LongerThan+states == "" {
			list.Table.Empty = "There is no transactional id that you may see. A producer has one if its transactional.id is set: then all that it writes together is read, or nothing of it."
		}
		return nil
	}
	wanted := &v1.DescribeTransactionsRequest{}
	for _, t := range found.Transactions {
		wanted.TransactionalIds = append(wanted.TransactionalIds, t.TransactionalId)
	}
	details, err := ask[*v1.DescribeTransactionsResponse](v, v1.TransactionServiceDescribeTransactionsProcedure, wanted)
	if err != nil {
		return err
	}
	v.errors(details.Errors)
	may := v.allowedWith(&v1.ListOperationsRequest{TransactionalIds: wanted.TransactionalIds})
	for _, t := range details.Transactions {
		open, end := perhaps(nil), text("")
		ongoing := t.DurationMs != nil && t.State == "Ongoing"
		if ongoing {
			open.Text = span(*t.DurationMs)
		}
		if ongoing && may.withTransaction(t.TransactionalId, "WRITE") {
			end = cell{Text: "Abort …", To: address("/transactions/abort", "id", t.TransactionalId)}
		}
		var partitions []string
		for _, p := range t.Topics {
			partitions = append(partitions, p.Topic+": "+ids(p.Partitions))
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			text(t.TransactionalId), text(t.State), moment(t.Start), open, text(strings.Join(partitions, "; ")),
			{Text: strconv.FormatInt(t.ProducerId, 10), Class: "number"}, node(t.Coordinator), end,
		})
	}
	return nil
}

// terminate asks once more, and then aborts what is open under a transactional id.
func terminate(v *visit) error {
	id := v.get("id")
	v.transactions("Abort the transaction of " + id)
	request := &v1.TerminateTransactionsRequest{TransactionalIds: []string{id}}
	if v.sure() {
		answer, err := ask[*v1.TerminateTransactionsResponse](v, v1.TransactionServiceTerminateTransactionsProcedure, request)
		if err != nil {
			return err
		}
		if v.errors(answer.Errors); len(answer.Errors) == 0 {
			v.goTo = "/transactions"
		}
		return nil
	}
	found, err := ask[*v1.DescribeTransactionsResponse](v, v1.TransactionServiceDescribeTransactionsProcedure, &v1.DescribeTransactionsRequest{TransactionalIds: request.TransactionalIds})
	if err != nil {
		return err
	}
	plan := v.add("")
	plan.say("", link{fmt.Sprintf("Its state is %s. What is open would be aborted, and the producer that runs would be refused from then on.", found.Transactions[0].State), ""})
	v.confirmIf(v.allowedWith(&v1.ListOperationsRequest{TransactionalIds: request.TransactionalIds}).withTransaction(id, "WRITE"), plan, "Abort the transaction")
	v.Command, v.Curl = command("txn", "terminate", given(id)), v.curlJSON("POST", "/v1/transactions:terminate", request)
	return nil
}

// hanging shows transactions that no coordinator will end, and for which readers wait.
func hanging(v *visit) error {
	v.transactions("Hanging transactions")
	v.Command, v.Curl = command("txn", "find-hanging"), v.curl("/v1/transactions:hanging")
	found, err := ask[*v1.FindHangingTransactionsResponse](v, v1.TransactionServiceFindHangingTransactionsProcedure, &v1.FindHangingTransactionsRequest{})
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	if len(found.Transactions) > 0 {
		list.say("", link{"No coordinator will end these, and who reads only committed records waits for them.", ""})
	}
	list.Table = &table{Head: head("Topic", "Partition#", "From offset#", "Last record", "Idle for#", "Producer#", ""), Empty: "None hangs. A transaction would if no coordinator were going to end it: who reads only committed records would wait for it."}
	aborts := v.allowed().abortsHanging()
	for _, t := range cut(v, list.Table, found.Transactions) {
		end := text("")
		if aborts && t.TransactionStart != nil {
			end = cell{Text: "Abort …", To: address("/transactions/hanging/abort", "topic", t.Topic, "partition", strconv.Itoa(int(t.Partition)), "offset", strconv.FormatInt(*t.TransactionStart, 10))}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			{Text: t.Topic, To: topicPage(t.Topic, "")}, number(t.Partition), perhaps(t.TransactionStart), moment(t.LastTimestamp), {Text: span(t.DurationMs), Class: "number"},
			{Text: strconv.FormatInt(t.ProducerId, 10), Class: "number"}, end,
		})
	}
	return nil
}

// abortHanging asks once more, and then ends a hanging transaction in one partition.
func abortHanging(v *visit) error {
	v.transactions("Abort a hanging transaction")
	partition, err := strconv.ParseInt(v.get("partition"), 10, 32)
	if err != nil {
		return invalid("partition: %.40q is not a number", v.get("partition"))
	}
	offset, err := strconv.ParseInt(v.get("offset"), 10, 64)
	if err != nil {
		return invalid("offset: %.40q is not a number", v.get("offset"))
	}
	request := &v1.AbortTransactionRequest{Topic: v.get("topic"), Partition: int32(partition), StartOffset: offset}
	if v.sure() {
		if _, err := ask[*v1.AbortTransactionResponse](v, v1.TransactionServiceAbortTransactionProcedure, request); err != nil {
			return err
		}
		v.goTo = "/transactions/hanging"
		return nil
	}
	plan := v.add("")
	plan.say("", link{fmt.Sprintf("The transaction that begins at offset %d of %s:%d would be aborted: readers skip its records.", offset, request.Topic, partition), ""})
	v.confirmIf(v.allowed().abortsHanging(), plan, "Abort the transaction")
	v.Command = command("txn", "abort", given(fmt.Sprintf("%s:%d", request.Topic, partition)), fmt.Sprintf("--start-offset=%d", offset))
	v.Curl = v.curlJSON("POST", "/v1/transactions:abort", request)
	return nil
}
