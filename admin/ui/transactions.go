package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

func (v *visit) transactions(title string) {
	v.Title = title
	v.Tabs = []link{{"Transactional IDs", "/transactions"}}
	if v.rights(kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "") {
		v.Tabs = append(v.Tabs, link{"Hanging", "/transactions/hanging"})
	}
}

// transactions shows a page of transactional ids and their open transactions.
func transactions(v *visit) error {
	v.transactions("Transactions")
	request := &v1.ListTransactionsRequest{Filter: v.get("filter"), LongerThan: v.get("longer"), PageToken: v.get("page")}
	state := v.get("state")
	if state != "" && state != "all" {
		request.States = []string{state}
	}
	states := strings.Join(request.States, ",")
	v.Command = command(append([]string{"txn", "list"}, flags("--state", states, "--longer-than", request.LongerThan)...)...)
	v.Curl = v.shell.curl("/v1/transactions", "filter", request.Filter, "states", states, "longerThan", request.LongerThan)
	v.add("").Form = &form{To: "/transactions", Button: "Apply", Fields: []field{
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Value: request.Filter},
		{Name: "state", Label: "State", Kind: "choice", Value: state, Choices: append([]string{"all"}, operations.TransactionStates...)},
		{Name: "longer", Label: "Open for longer than", Value: request.LongerThan, Hint: "e.g. 15m"},
	}}
	found, err := invoke[*v1.ListTransactionsResponse](v, v1.TransactionServiceListTransactionsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Class: "dense", Head: head("Transactional ID", "State", "Start time", "Duration#", "Partitions", "Producer ID#", "Coordinator#", ""), Empty: "No transactions found."}
	v.paginate(list.Table, found.NextPageToken)
	if len(found.Transactions) == 0 {
		if request.Filter+request.LongerThan+states == "" {
			list.Table.Empty = "No transactions found. Producers that set transactional.id appear here."
		}
		return nil
	}
	wanted := &v1.DescribeTransactionsRequest{}
	for _, t := range found.Transactions {
		wanted.TransactionalIds = append(wanted.TransactionalIds, t.TransactionalId)
	}
	details, err := invoke[*v1.DescribeTransactionsResponse](v, v1.TransactionServiceDescribeTransactionsProcedure, wanted)
	if err != nil {
		return err
	}
	v.errors(details.Errors)
	may := v.allowedWith(&v1.ListOperationsRequest{TransactionalIds: wanted.TransactionalIds})
	for _, t := range details.Transactions {
		open, end := optional(nil), text("")
		ongoing := t.DurationMs != nil && t.State == "Ongoing"
		if ongoing {
			open.Text = formatMillis(*t.DurationMs)
		}
		if ongoing && may.withTransaction(t.TransactionalId, "WRITE") {
			end = cell{Text: "Abort…", To: buildURL("/transactions/abort", "id", t.TransactionalId)}
		}
		var partitions []string
		for _, p := range t.Topics {
			partitions = append(partitions, p.Topic+": "+ids(p.Partitions))
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			text(exactName(t.TransactionalId)), stateBadge(t.State), timestamp(t.Start), open, text(strings.Join(partitions, "; ")),
			{Text: strconv.FormatInt(t.ProducerId, 10), Class: "number"}, node(t.Coordinator), end,
		})
	}
	return nil
}

// terminate plans to abort the open transaction of a transactional id.
func terminate(v *visit) (*plan, error) {
	id := v.exact("id")
	v.transactions("Abort transaction " + exactName(id))
	request := &v1.TerminateTransactionsRequest{TransactionalIds: []string{id}}
	found, err := invoke[*v1.DescribeTransactionsResponse](v, v1.TransactionServiceDescribeTransactionsProcedure, &v1.DescribeTransactionsRequest{TransactionalIds: request.TransactionalIds})
	if err != nil {
		return nil, err
	}
	t := found.Transactions[0]
	preview := v.add("")
	if t.State != "Ongoing" {
		preview.addLine("empty", link{"State: " + t.State + ". There is no open transaction.", ""})
		return nil, nil
	}
	preview.Stats = []stat{{"Start time", timestamp(t.Start)}, {"Open for", text(formatMillis(t.GetDurationMs()))}}
	preview.addLine("", link{fmt.Sprintf("State: %s. The open transaction will be aborted and its producer fenced.", t.State), ""})
	v.Command, v.Curl = command("txn", "terminate", positional(id)), v.shell.curlJSON("POST", "/v1/transactions:terminate", request)
	may := v.allowedWith(&v1.ListOperationsRequest{TransactionalIds: request.TransactionalIds})
	return &plan{
		button: "Abort transaction", denied: !may.withTransaction(id, "WRITE"), depends: dependencies{}.on("the open transaction", t.ProducerId, t.ProducerEpoch, t.Start),
		apply: v.calling(v1.TransactionServiceTerminateTransactionsProcedure, request), next: "/transactions", done: "Transaction " + exactName(id) + " aborted",
	}, nil
}

// hanging shows transactions that no coordinator will complete, and that block read_committed consumers.
func hanging(v *visit) error {
	v.transactions("Hanging transactions")
	v.Command, v.Curl = command("txn", "find-hanging"), v.shell.curl("/v1/transactions:hanging")
	found, err := invoke[*v1.FindHangingTransactionsResponse](v, v1.TransactionServiceFindHangingTransactionsProcedure, &v1.FindHangingTransactionsRequest{})
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	if len(found.Transactions) > 0 {
		list.addLine("", link{"No coordinator will complete these transactions. They block read_committed consumers.", ""})
	}
	list.Table = &table{Head: head("Topic", "Partition#", "Start offset#", "Last timestamp", "Idle for#", "Producer ID#", ""), Empty: "No hanging transactions."}
	aborts := v.allowed().abortsHanging()
	for _, t := range currentPage(v, list.Table, found.Transactions) {
		end := text("")
		if aborts && t.TransactionStart != nil {
			end = cell{Text: "Abort…", To: buildURL("/transactions/hanging/abort", "topic", t.Topic, "partition", strconv.Itoa(int(t.Partition)), "offset", strconv.FormatInt(*t.TransactionStart, 10))}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{
			{Text: t.Topic, To: topicPage(t.Topic, "")}, number(t.Partition), optional(t.TransactionStart), timestamp(t.LastTimestamp), {Text: formatMillis(t.DurationMs), Class: "number"},
			{Text: strconv.FormatInt(t.ProducerId, 10), Class: "number"}, end,
		})
	}
	return nil
}

// abortHanging plans to abort a hanging transaction in one partition.
func abortHanging(v *visit) (*plan, error) {
	v.transactions("Abort hanging transaction")
	partition, err := strconv.ParseInt(v.get("partition"), 10, 32)
	if err != nil {
		return nil, invalid("partition: %.40q is not a number", v.get("partition"))
	}
	offset, err := strconv.ParseInt(v.get("offset"), 10, 64)
	if err != nil {
		return nil, invalid("offset: %.40q is not a number", v.get("offset"))
	}
	request := &v1.AbortTransactionRequest{Topic: v.get("topic"), Partition: int32(partition), StartOffset: offset}
	found, err := invoke[*v1.ListProducersResponse](v, v1.TopicServiceListProducersProcedure, &v1.ListProducersRequest{Topic: request.Topic, Partitions: []int32{request.Partition}})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(found.Producers, func(p *v1.Producer) bool { return p.TransactionStart != nil && *p.TransactionStart == offset })
	if i < 0 {
		return nil, invalid("no open transaction starts at offset %d of %s:%d", offset, request.Topic, partition)
	}
	_, depends, err := v.lookUpTopics(request.Topic)
	if err != nil {
		return nil, err
	}
	preview := v.add("")
	preview.addLine("", link{fmt.Sprintf("The transaction that starts at offset %d of %s:%d will be aborted. read_committed consumers will skip its records.", offset, request.Topic, partition), ""})
	v.Command = command("txn", "abort", positional(fmt.Sprintf("%s:%d", request.Topic, partition)), fmt.Sprintf("--start-offset=%d", offset))
	v.Curl = v.shell.curlJSON("POST", "/v1/transactions:abort", request)
	producer := found.Producers[i]
	return &plan{
		button: "Abort transaction", denied: !v.allowed().abortsHanging(), depends: depends.on("the open transaction", producer.ProducerId, producer.LastSequence),
		apply: v.calling(v1.TransactionServiceAbortTransactionProcedure, request), next: "/transactions/hanging",
		done: fmt.Sprintf("Transaction from offset %d of %s:%d aborted", offset, request.Topic, partition),
	}, nil
}
