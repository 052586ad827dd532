package clustertest

// The applications of TestEveryRestorePointMatchesTheModel. Each records what it has done and when, which is the model.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// modelOp is a write that took effect between two times, in Unix milliseconds.
type modelOp struct {
	began, acked int64
	value        string // of a transaction
	key          string // likewise, in balances
	aborted      bool
	offset       int64 // that a group has reached, or of a record
}

// modelApp is one application. ops is complete when run has returned.
type modelApp struct {
	name string
	rand *rand.Rand
	ops  []modelOp
}

// do records a write.
func (a *modelApp) do(op modelOp, write func() error) error {
	op.began = time.Now().UnixMilli()
	err := write()
	op.acked = time.Now().UnixMilli()
	a.ops = append(a.ops, op)
	return err
}

func (a *modelApp) pause(longest time.Duration) {
	time.Sleep(time.Duration(a.rand.Int64N(int64(longest))))
}

// transactionOptions select the transaction version by the end of the application's name.
func (a *modelApp) transactionOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.TransactionalID(a.name)}
	if strings.HasSuffix(a.name, "v1") {
		opts = append(opts, kgo.MaxVersions(kversion.V3_7_0()))
	}
	return opts
}

// transfer writes each transaction to orders, to payments and to the compacted topic balances. pause is called between two.
func (a *modelApp) transfer(ctx context.Context, c *modelCluster, pause func()) error {
	producer := c.client(a.transactionOptions()...)
	for n := 0; ctx.Err() == nil; n++ {
		op := modelOp{value: fmt.Sprint(a.name, "/", n), key: fmt.Sprint(a.name, "/", a.rand.IntN(8)), aborted: a.rand.IntN(10) == 0}
		err := producer.BeginTransaction()
		if err != nil {
			return err
		}
		var records []*kgo.Record
		for _, topic := range transferTopics {
			records = append(records, &kgo.Record{Topic: topic, Key: []byte(op.key), Value: []byte(op.value)})
		}
		err = producer.ProduceSync(c.t.Context(), records...).FirstErr()
		if err != nil {
			return err
		}
		if a.rand.IntN(4) == 0 {
			pause()
		}
		err = a.do(op, func() error { return producer.EndTransaction(c.t.Context(), kgo.TransactionEndTry(!op.aborted)) })
		if err != nil {
			return err
		}
		pause()
	}
	return nil
}

// bursts returns a pause that fits several transactions into the last millisecond that a restore point includes, and into the next one.
func (a *modelApp) bursts() func() {
	return func() {
		if a.rand.IntN(5) > 0 {
			return
		}
		cut := time.Now().Add(time.Second).Truncate(modelInterval)
		if time.Until(cut) <= time.Second-time.Millisecond {
			cut = cut.Add(modelInterval)
		} else {
			cut = cut.Add(time.Millisecond)
		}
		time.Sleep(time.Until(cut.Add(-time.Second)))
	}
}

// process copies the topic NAME-in to NAME-out exactly once, and purges its input as Kafka Streams does with a repartition topic.
func (a *modelApp) process(ctx context.Context, c *modelCluster) error {
	input := a.name + "-in"
	session, err := kgo.NewGroupTransactSession(c.clientOptions(append(a.transactionOptions(), kgo.ConsumerGroup(a.name), kgo.ConsumeTopics(input))...)...)
	if err != nil {
		return err
	}
	defer session.Close()
	admin := kadm.NewClient(c.client())
	purges := make(chan int64)
	purged := make(chan error, 1)
	go func() {
		var failure error
		for below := range purges {
			deleted, err := admin.DeleteRecords(c.t.Context(), kadm.Offsets{input: {0: {Topic: input, At: below}}})
			failure = cmp.Or(failure, err, deleted.Error())
		}
		purged <- failure
	}()
	for err == nil && ctx.Err() == nil {
		records := session.PollFetches(ctx).Records()
		if len(records) == 0 {
			continue
		}
		next := records[len(records)-1].Offset + 1
		err = a.commitCopies(c, session, records, next)
		if a.rand.IntN(10) == 0 {
			select {
			case purges <- next:
			default:
			}
		}
		a.pause(100 * time.Millisecond)
	}
	close(purges)
	return cmp.Or(err, <-purged)
}

func (a *modelApp) commitCopies(c *modelCluster, session *kgo.GroupTransactSession, records []*kgo.Record, next int64) error {
	err := session.Begin()
	if err != nil {
		return err
	}
	for _, r := range records {
		session.Produce(c.t.Context(), &kgo.Record{Topic: a.name + "-out", Value: fmt.Append(nil, r.Offset)}, nil)
	}
	return a.do(modelOp{offset: next}, func() error {
		committed, err := session.End(c.t.Context(), kgo.TryCommit)
		if err == nil && !committed {
			return errors.New("the transaction was aborted")
		}
		return err
	})
}

// share accepts the records of the topic jobs in order.
func (a *modelApp) share(ctx context.Context, c *modelCluster) error {
	member := c.client(kgo.ShareGroup(a.name), kgo.ShareMaxRecords(20), kgo.ConsumeTopics("jobs"))
	defer member.Close()
	for ctx.Err() == nil {
		records := member.PollFetches(ctx).Records()
		if len(records) == 0 {
			continue
		}
		err := a.do(modelOp{offset: records[len(records)-1].Offset + 1}, func() error {
			member.MarkAcks(kgo.AckAccept, records...)
			return member.FlushAcks(c.t.Context())
		})
		if err != nil {
			return err
		}
		a.pause(60 * time.Millisecond)
	}
	return nil
}

// feed writes to the inputs of the groups. Its large records in the topic events expire within seconds, and fill the WAL files.
func (a *modelApp) feed(ctx context.Context, c *modelCluster) error {
	producer := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for n := int64(0); ctx.Err() == nil; n++ {
		records := []*kgo.Record{{Topic: "events", Value: fmt.Appendf(nil, "%-40000d", n)}, {Topic: "jobs"}}
		for _, group := range exactlyOnceGroups {
			records = append(records, &kgo.Record{Topic: group + "-in"})
		}
		err := a.do(modelOp{offset: n}, func() error { return producer.ProduceSync(c.t.Context(), records...).FirstErr() })
		if err != nil {
			return err
		}
		a.pause(100 * time.Millisecond)
	}
	return nil
}
