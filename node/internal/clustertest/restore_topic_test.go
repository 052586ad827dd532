package clustertest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// Transaction a is decided before the cut, and b after it. Both have all their markers, which the restore of a topic must not trust.
func TestTopicRestoreCutsTransactionsLikeClusterRestore(t *testing.T) {
	t.Parallel()
	for i, versions := range []*kversion.Versions{kversion.V3_7_0(), kversion.Stable()} {
		t.Run(fmt.Sprint("transaction version ", i+1), func(t *testing.T) {
			b := newBackupTest(t)
			b.start(env.NewMem(), "transaction.state.log.num.partitions=1")
			b.createTiered()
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
			produce(b, b.client, "plain", "1")
			b.options.Env.Clock = roundClock{env.System().Clock, cut.Add(time.Second)}
			at, _ := b.round()
			b.expectBackup("tiered", at, "a1")
			b.expectBackup("plain", at, "a1")
		})
	}
}

// The metadata has a later leader epoch of __transaction_state than the backup, so its last records may be missing.
func TestTopicRestoreNeedsTransactionStateOnlyForItsLastTransactions(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem(), "transaction.state.log.num.partitions=1")
	producer := client(b, b.node, kgo.TransactionalID("x"))
	b.check(producer.BeginTransaction())
	produce(b, producer, "open", "a")
	produce(b, b.client, "plain", "1")
	image := b.node.Quorum().Image()
	state, _ := image.Topic(kafkaproto.TransactionsTopic)
	moved := *state.Partitions[0]
	moved.LeaderEpoch++
	moved.PartitionEpoch++
	image, _, err := image.Replay([]controller.Event{&controller.PartitionChanged{Topic: state.ID, Partition: moved}})
	b.check(err)
	b.options.Image = func() *controller.Image { return image }
	at, _ := b.round()

	b.expectBackup("plain", at, "1")
	if _, err := b.read("open", at); !errors.Is(err, backup.ErrGaps) {
		t.Errorf("the restore of a topic with an open transaction returns %v", err)
	}
}
