package clustertest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// roundClock makes the backup writer's next round have a given time.
type roundClock struct {
	env.Clock
	at time.Time
}

func (c roundClock) Now() time.Time { return c.at.Add(-time.Millisecond) }

// readCommitted appends a full stop to a topic, and returns the committed records up to it.
func (b *backupTest) readCommitted(topic string) (got string) {
	produce(b, b.client, topic, ".")
	consumer := client(b, b.node, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for !strings.HasSuffix(got, ".") && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got += string(r.Value) })
	}
	return got
}

// Transaction a is decided before the cut, and b after it. Both are tiered when the round begins.
func TestRestoreCutsTieredTransactions(t *testing.T) {
	t.Parallel()
	for i, versions := range []*kversion.Versions{kversion.V3_7_0(), kversion.Stable()} {
		t.Run(fmt.Sprint("transaction version ", i+1), func(t *testing.T) {
			b := newBackupTest(t)
			b.start(env.NewMem(), "transaction.state.log.num.partitions=1")
			b.createTiered()
			adopted := strings.Repeat("0", i)
			if adopted != "" {
				b.upload(adopted)
			}
			producer := client(b, b.node, kgo.TransactionalID("x"), kgo.MaxVersions(versions))
			commit := func(value string) {
				b.check(producer.BeginTransaction())
				produce(b, producer, "tiered", value)
				produce(b, producer, "plain", value)
				b.check(producer.EndTransaction(t.Context(), kgo.TryCommit))
			}
			commit("a")
			cut := time.Now()
			testwait.Until(t, "the clock advances", func() bool { return time.Now().UnixMilli() > cut.UnixMilli() })
			commit("b")
			b.upload("1")
			b.options.Env.Clock = roundClock{env.System().Clock, cut.Add(time.Second)}
			b.round()
			stopNode(t, b.node)

			b.startRestored(backup.Selection{})
			b.upload("2")
			for topic, want := range map[string]string{"tiered": adopted + "a12.", "plain": "a."} {
				if got := b.readCommitted(topic); got != want {
					t.Errorf("%s has %q, want %q", topic, got, want)
				}
			}
		})
	}
}
