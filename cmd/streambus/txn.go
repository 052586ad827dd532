package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

func newTxn(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "txn",
		Short: "List, describe and abort transactions",
		Example: `  streambus txn list --state ongoing
  streambus txn describe billing-1
  streambus txn find-hanging
  streambus txn abort orders:0 --start-offset 1500
  streambus txn terminate billing-1`,
	}
	c.AddCommand(newTxnList(a), newTxnDescribe(a), newTxnFindHanging(a), newTxnAbort(a), newTxnTerminate(a))
	group(c)
	return c
}

func newTxnList(a *app) *cobra.Command {
	var o operations.ListTransactionsOptions
	c := &cobra.Command{
		Use:   "list",
		Short: "List transactional ids",
		Example: `  streambus txn list
  streambus txn list --state ongoing,preparecommit --longer-than 5m
  streambus txn list --transactional-id 'billing-.*' -o json`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	choices(c, &o.States, "state", "only transactional ids in these states", operations.TransactionStates)
	f := c.Flags()
	f.Int64SliceVar(&o.ProducerIDs, "producer-id", nil, "only transactions of these producer ids")
	f.DurationVar(&o.LongerThan, "longer-than", 0, "only transactions running longer than this (Kafka 3.8 and later)")
	f.StringVar(&o.Pattern, "transactional-id", "", "only ids that fully match this regular expression (Kafka 4.1 and later)")
	_ = c.RegisterFlagCompletionFunc("transactional-id", a.transactionalIDs(true))
	return a.answer(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		list, err := operations.ListTransactions(ctx, a.target(), o)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteTransactionList), err
	})
}

func newTxnDescribe(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "describe TRANSACTIONAL-ID...",
		Short: "Show state, producer, duration and partitions of transactions",
		Example: `  streambus txn describe billing-1
  streambus txn describe billing-1 billing-2 -o yaml`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.transactionalIDs(true),
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		list, err := operations.DescribeTransactions(ctx, a.target(), args)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteTransactionDescriptions), err
	})
}

func newTxnFindHanging(a *app) *cobra.Command {
	var o operations.FindHangingOptions
	c := &cobra.Command{
		Use:   "find-hanging [TOPIC[:PARTITIONS]]...",
		Short: "Find hanging transactions",
		Long: `A transaction is hanging if it is open in a partition, but no coordinator knows its producer or the coordinator's
transaction does not include the partition. It blocks read_committed consumers until it is aborted with "streambus txn
abort".

By default, all partitions are searched. Transactions with a record newer than --max-transaction-timeout are skipped.
Set that flag to at least the brokers' transaction.max.timeout.ms.`,
		Example: `  streambus txn find-hanging
  streambus txn find-hanging orders:0,3-5 payments -o json
  streambus txn find-hanging --broker 2 --max-transaction-timeout 1h`,
		Args:              takes(0, -1),
		ValidArgsFunction: a.topicNames(true),
	}
	c.Flags().Int32Var(&o.Broker, "broker", -1, "only partitions that have a replica on this broker; -1: all")
	c.Flags().DurationVar(&o.MaxTimeout, "max-transaction-timeout", 15*time.Minute, "idle time after which an open transaction may be hanging")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		var err error
		if o.Partitions, err = operations.ParseSelections(args); err != nil {
			return nil, err
		}
		list, err := operations.FindHangingTransactions(ctx, a.target(), o)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteHangingTransactions), err
	})
}

func newTxnAbort(a *app) *cobra.Command {
	var o operations.AbortTransactionOptions
	c := &cobra.Command{
		Use:   "abort TOPIC:PARTITION",
		Short: "Abort a hanging transaction in one partition",
		Long: `Writes an abort marker to the partition, which unblocks read_committed consumers. Use this only for transactions
reported by "streambus txn find-hanging": the coordinator is not notified, and could still commit a live transaction in
other partitions.

Take the start offset from find-hanging. Brokers before Kafka 3.0 do not report it; specify the producer instead.`,
		Example: `  streambus txn abort orders:0 --start-offset 1500
  streambus txn abort orders:0 --producer-id 4001 --producer-epoch 0 --coordinator-epoch 3`,
		Args:              takes(1, 1),
		ValidArgsFunction: a.topicNames(false),
	}
	f := c.Flags()
	f.Int64Var(&o.StartOffset, "start-offset", -1, "first offset of the transaction in this partition")
	f.Int64Var(&o.ProducerID, "producer-id", -1, "producer id")
	f.Int16Var(&o.ProducerEpoch, "producer-epoch", -1, "producer epoch")
	f.Int32Var(&o.CoordinatorEpoch, "coordinator-epoch", -1, "the producer's last coordinator epoch in this partition; -1: none")
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		selections, err := operations.ParseSelections(args)
		if err != nil {
			return nil, err
		}
		o.Partition = selections[0]
		aborted, err := operations.AbortTransaction(ctx, a.target(), o)
		if err != nil {
			return nil, err
		}
		return cli.WithTable(aborted, cli.WriteAbortedTransaction), nil
	})
}

func newTxnTerminate(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "terminate TRANSACTIONAL-ID...",
		Short: "Abort a producer's open transaction and fence the producer",
		Long: `The coordinator aborts the open transaction in all partitions and fences its producer. Use this for crashed producers,
whose transactions otherwise stay open until transaction.timeout.ms.`,
		Example:           `  streambus txn terminate billing-1`,
		Args:              takes(1, -1),
		ValidArgsFunction: a.transactionalIDs(true),
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		list, err := operations.TerminateTransactions(ctx, a.target(), args)
		if len(list) == 0 && err != nil {
			return nil, err
		}
		return cli.WithTable(list, cli.WriteTerminatedTransactions), err
	})
}

// transactionalIDs completes transactional ids.
func (a *app) transactionalIDs(many bool) completion {
	return a.complete(many, func(ctx context.Context, t operations.Target) ([]string, error) {
		list, err := operations.ListTransactions(ctx, t, operations.ListTransactionsOptions{})
		ids := make([]string, len(list))
		for i, s := range list {
			ids[i] = s.TransactionalID
		}
		return ids, err
	})
}
