package kafkatools

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func transactionsTool() *tool {
	list := []string{"list"}
	abort := []string{"abort"}
	partition := []string{"describe-producers", "abort", "find-hanging"}
	return &tool{
		name: "kafka-transactions", class: "org.apache.kafka.tools.TransactionsCommand", short: "list and describe transactions; find and abort hanging ones",
		example:  "--bootstrap-server 127.0.0.1:9092 find-hanging --broker-id 1",
		about:    "kafka-transactions [OPTION]... list|describe|describe-producers|abort|find-hanging|forceTerminateTransaction [OPTION]...",
		commands: []string{"list", "describe", "describe-producers", "abort", "find-hanging", "forceTerminateTransaction"},
		options: []option{
			bootstrapOption, commandConfig,
			{name: "duration-filter", with: list, value: "ms", text: "list: only transactions that have been running for longer."},
			{name: "transactional-id-pattern", with: list, value: "regex", text: "list: only matching transactional IDs."},
			{name: "transactional-id", with: []string{"describe"}, value: "id", text: "describe: the transactional ID."},
			{name: "transactionalId", with: []string{"forceTerminateTransaction"}, value: "id", text: "forceTerminateTransaction: the transactional ID."},
			{name: "topic", with: partition, value: "name", text: "The topic."},
			{name: "partition", with: partition, value: "number", text: "The partition."},
			{name: "broker-id", with: []string{"describe-producers", "find-hanging"}, value: "id", text: "describe-producers: the replica to ask. find-hanging: search its partitions."},
			{name: "max-transaction-timeout", with: []string{"find-hanging"}, value: "minutes", text: "find-hanging: the minimum age. Default: 15."},
			{name: "start-offset", with: abort, value: "offset", text: "abort: the first offset of the transaction."},
			{name: "producer-id", with: abort, value: "id", text: "abort: instead of --start-offset."},
			{name: "producer-epoch", with: abort, value: "epoch", text: "abort: with --producer-id."},
			{name: "coordinator-epoch", with: abort, value: "epoch", text: "abort: with --producer-id."},
		},
		run: runJob(parseTransactions), fail: failTerse,
	}
}

// transactionArguments are the options of all subcommands. Numbers are -1 if they are not given.
type transactionArguments struct {
	topicPartition
	id, pattern string
	broker      int32
	longerThan  time.Duration
	maxTimeout  time.Duration
	abort       operations.AbortTransactionOptions
}

func parseTransactions(r *optionReader) job {
	commands := map[string]struct {
		request  string
		required []string
		run      func(*session, transactionArguments) error
	}{
		"list":                      {"listTransactions", nil, listTransactions},
		"describe":                  {"describeTransactions", []string{"transactional-id"}, describeTransaction},
		"describe-producers":        {"describeProducers", []string{"topic", "partition"}, printProducers},
		"abort":                     {"abortTransaction", []string{"topic", "partition"}, abortTransaction},
		"find-hanging":              {"describeProducers", nil, findHangingTransactions},
		"forceTerminateTransaction": {"fenceProducer", []string{"transactionalId"}, terminateTransaction},
	}
	command := commands[r.first(sortedKeys(commands)...)]
	r.require("bootstrap-server")
	r.require(command.required...)
	r.rejectBlank("topic", "transactional-id", "transactionalId")
	args := transactionArguments{
		topicPartition: topicPartition{r.text("topic", ""), int32(r.atLeast("partition", -1, 0, 32))},
		id:             r.text("transactional-id", r.text("transactionalId", "")),
		pattern:        r.text("transactional-id-pattern", ""),
		broker:         int32(r.atLeast("broker-id", -1, 0, 32)),
		longerThan:     time.Duration(min(max(r.integer("duration-filter", -1, 64), -1), 1<<42)) * time.Millisecond,
		maxTimeout:     time.Duration(min(max(r.integer("max-transaction-timeout", 15, 32), 0), 1<<26)) * time.Minute,
		abort: operations.AbortTransactionOptions{
			StartOffset: r.atLeast("start-offset", -1, 0, 64), ProducerID: r.atLeast("producer-id", -1, 0, 64),
			ProducerEpoch: int16(r.atLeast("producer-epoch", -1, 0, 16)), CoordinatorEpoch: int32(r.integer("coordinator-epoch", -1, 32)),
		},
	}
	r.fail(checkTransactionScope(r))
	return job{command.request, func(s *session) error { return command.run(s, args) }}
}

func checkTransactionScope(r *optionReader) error {
	g := r.given
	byProducer := g.has("abort") && !g.has("start-offset")
	switch {
	case g.has("find-hanging") && g.count("topic", "broker-id") == 0:
		return terse("The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search")
	case g.has("partition") && !g.has("topic"):
		return terse("The --partition argument requires --topic to be provided")
	case byProducer && !g.has("producer-id"):
		return terse("The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with " +
			"--producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)")
	case byProducer && !g.has("producer-epoch"):
		return terse("Missing required argument --producer-epoch")
	case byProducer && !g.has("coordinator-epoch"):
		return terse("Missing required argument --coordinator-epoch")
	}
	return nil
}

// transactionFailure names the failed operation, followed by the broker's message.
func transactionFailure(err error, format string, args ...any) error {
	return terse("%s: %s.", fmt.Sprintf(format, args...), strings.TrimSuffix(asJava(err).message, "."))
}

// printTabbed prints a table whose cells are padded to the width of their column and end in a tab.
func printTabbed(w io.Writer, rows [][]any) {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], len([]rune(operations.EscapeControl(fmt.Sprint(cell)))))
		}
	}
	for _, row := range rows {
		for i, cell := range row {
			fmt.Fprintf(w, "%-*s\t", widths[i], operations.EscapeControl(fmt.Sprint(cell)))
		}
		fmt.Fprintln(w)
	}
}

func listTransactions(s *session, args transactionArguments) error {
	o := operations.ListTransactionsOptions{Pattern: args.pattern}
	if args.longerThan >= 0 {
		o.LongerThan = max(args.longerThan, time.Nanosecond) // a filter of 0 ms is still sent
	}
	list, err := operations.ListTransactions(s.ctx, s.target, o)
	if err != nil {
		return transactionFailure(err, "Failed to list transactions")
	}
	rows := [][]any{{"TransactionalId", "Coordinator", "ProducerId", "TransactionState"}}
	for _, t := range list {
		rows = append(rows, []any{t.TransactionalID, t.Coordinator, t.ProducerID, t.State})
	}
	printTabbed(s.out, rows)
	return nil
}

func describeTransaction(s *session, args transactionArguments) error {
	list, err := operations.DescribeTransactions(s.ctx, s.target, []string{args.id})
	if err != nil {
		return transactionFailure(err, "Failed to describe transaction state of transactional-id `%s`", args.id)
	}
	t := list[0]
	var start, duration any = "None", "None"
	if t.Start != nil {
		start, duration = t.Start.UnixMilli(), *t.DurationMs
	}
	var partitions []topicPartition
	for _, topic := range t.Topics {
		for _, p := range topic.Partitions {
			partitions = append(partitions, topicPartition{topic.Topic, p})
		}
	}
	printTabbed(s.out, [][]any{
		{
			"CoordinatorId", "TransactionalId", "ProducerId", "ProducerEpoch", "TransactionState", "TransactionTimeoutMs",
			"CurrentTransactionStartTimeMs", "TransactionDurationMs", "TopicPartitions",
		},
		{t.Coordinator, t.TransactionalID, t.ProducerID, t.ProducerEpoch, t.State, t.TimeoutMs, start, duration, join(partitions, ",")},
	})
	return nil
}

type activeProducer = kmsg.DescribeProducersResponseTopicPartitionActiveProducer

// activeProducers queries the replica of --broker-id, or else the leader.
func activeProducers(s *session, args transactionArguments) ([]activeProducer, error) {
	var replica kmsg.Requestor = s
	if args.broker >= 0 {
		replica = s.client.Broker(int(args.broker))
	}
	req := kmsg.NewPtrDescribeProducersRequest()
	req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: args.topic, Partitions: []int32{args.partition}}}
	resp, err := req.RequestWith(s.ctx, replica)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errNoResult
	}
	p := resp.Topics[0].Partitions[0]
	return p.ActiveProducers, responseError(p.ErrorCode, p.ErrorMessage)
}

func printProducers(s *session, args transactionArguments) error {
	producers, err := activeProducers(s, args)
	if err != nil {
		replica := "leader"
		if args.broker >= 0 {
			replica = fmt.Sprint("broker ", args.broker)
		}
		return transactionFailure(err, "Failed to describe producers for partition %v on %s", args.topicPartition, replica)
	}
	rows := [][]any{{"ProducerId", "ProducerEpoch", "LatestCoordinatorEpoch", "LastSequence", "LastTimestamp", "CurrentTransactionStartOffset"}}
	for _, p := range producers {
		var start any = "None"
		if p.CurrentTxnStartOffset >= 0 {
			start = p.CurrentTxnStartOffset
		}
		rows = append(rows, []any{p.ProducerID, p.ProducerEpoch, p.CoordinatorEpoch, p.LastSequence, p.LastTimestamp, start})
	}
	printTabbed(s.out, rows)
	return nil
}

func abortTransaction(s *session, args transactionArguments) error {
	o := args.abort
	if o.StartOffset >= 0 {
		producers, err := activeProducers(s, args)
		if err != nil {
			return transactionFailure(err, "Failed to validate producer state for partition %v", args.topicPartition)
		}
		i := slices.IndexFunc(producers, func(p activeProducer) bool { return p.CurrentTxnStartOffset == o.StartOffset })
		if i < 0 {
			return terse("Could not find any open transactions starting at offset %d on partition %v", o.StartOffset, args.topicPartition)
		}
		p := producers[i]
		if o.ProducerID >= 0 && o.ProducerID != p.ProducerID {
			return terse("The transaction starting at offset %d belongs to producer %d, not %d", o.StartOffset, p.ProducerID, o.ProducerID)
		}
		o = operations.AbortTransactionOptions{StartOffset: -1, ProducerID: p.ProducerID, ProducerEpoch: int16(p.ProducerEpoch), CoordinatorEpoch: p.CoordinatorEpoch}
	}
	o.Partition = operations.PartitionSelection{Topic: args.topic, Partitions: []int32{args.partition}}
	aborted, err := operations.AbortTransaction(s.ctx, s.target, o)
	if err != nil {
		return transactionFailure(err, "Failed to abort transaction of producer %d on partition %v", o.ProducerID, args.topicPartition)
	}
	return cli.WriteAbortedTransaction(s.err, aborted) // Kafka's tool prints nothing, so standard output stays empty
}

func findHangingTransactions(s *session, args transactionArguments) error {
	o := operations.FindHangingOptions{Broker: args.broker, MaxTimeout: args.maxTimeout}
	switch {
	case args.partition >= 0:
		o.Partitions = []operations.PartitionSelection{{Topic: args.topic, Partitions: []int32{args.partition}}}
	case args.topic != "":
		o.Partitions = []operations.PartitionSelection{{Topic: args.topic}}
	}
	if args.broker >= 0 {
		brokers, err := kadm.NewClient(s.client).ListBrokers(s.ctx)
		if err != nil {
			return transactionFailure(err, "Failed to list brokers")
		}
		if !slices.Contains(brokers.NodeIDs(), args.broker) { // an empty table would imply no hanging transactions
			return terse("Broker %d is not available.", args.broker)
		}
	}
	list, err := operations.FindHangingTransactions(s.ctx, s.target, o)
	if err == nil || len(list) > 0 {
		rows := [][]any{{"Topic", "Partition", "ProducerId", "ProducerEpoch", "CoordinatorEpoch", "StartOffset", "LastTimestamp", "Duration(min)"}}
		for _, t := range list {
			rows = append(rows, []any{
				t.Topic, t.Partition, t.ProducerID, t.ProducerEpoch, t.CoordinatorEpoch, *t.TxnStart, t.LastTimestamp.UnixMilli(), t.DurationMs / 60_000,
			})
		}
		printTabbed(s.out, rows)
	}
	if err != nil {
		return transactionFailure(err, "Failed to find hanging transactions")
	}
	return nil
}

func terminateTransaction(s *session, args transactionArguments) error {
	terminated, err := operations.TerminateTransactions(s.ctx, s.target, []string{args.id})
	if err != nil {
		return transactionFailure(err, "Failed to force terminate transactionalId `%s`", args.id)
	}
	return cli.WriteTerminatedTransactions(s.err, terminated)
}
