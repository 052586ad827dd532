package clustertest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

func TestRepairOfLostAbortMarkerKeepsTransactionAborted(t *testing.T) {
	t.Parallel()
	const first, marker, end = 2, 3, 6
	logOf := func(f replicaFixture) *log.Log {
		topic, _ := f.nodes[1].Quorum().Image().Topic("orders")
		l, _ := f.nodes[3].LogDirs[0].Engine.Log(kafkaproto.TopicPartition{Topic: topic.ID})
		return l
	}
	for name, loseMarker := range map[string]func(replicaFixture){
		"missing batch": func(f replicaFixture) {
			f.tamper(3, map[string]batchEdit{"orders": dropAt(marker)})
			f.expect(operations.VerifyReplicasOptions{Topic: "orders", Repair: true}, true, "1 repaired")
		},
		"corrupt WAL": func(f replicaFixture) {
			read, err := logOf(f).Read(log.ReadRequest{From: marker, UpTo: marker + 1, MaxBytes: 1 << 20})
			f.onCall.check(err)
			spans, err := read.Spans()
			f.onCall.check(err)
			span := spans[0]
			path := span.File.Name()
			read.Release()
			crashed := f.disks[3].Crash(100, rand.New(rand.NewPCG(1, 1)))
			stopNode(f.t, f.nodes[3])
			file, err := crashed.OpenReadWrite(path)
			f.onCall.check(err)
			_, err = file.WriteVAt([][]byte{{0x55}}, span.Pos+int64(span.Len)-1)
			f.onCall.check(errors.Join(err, file.Close()))
			f.disks[3] = crashed
			f.start(3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				f := startReplicaFixture(t, "transaction.state.log.num.partitions=1")
				f.create("orders", "delete", "")
				c := client(t, f.nodes[1], kgo.TransactionalID("writer"))
				for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
					f.onCall.check(c.BeginTransaction())
					produce(t, c, "orders", "value")
					f.onCall.check(c.EndTransaction(t.Context(), outcome))
				}
				intact := func() error {
					l := logOf(f)
					_, corrupt := l.FirstHole()
					aborted, err := l.Aborted(0, end)
					if corrupt || l.Ends().Flushed != end || len(aborted) != 1 || aborted[0].First != first || aborted[0].Last != marker {
						return fmt.Errorf("damaged: %v, ends %+v, aborted %+v, error %v", corrupt, l.Ends(), aborted, err)
					}
					return nil
				}
				testwait.NoError(t, intact)
				loseMarker(f)
				testwait.NoError(t, intact)
			})
		})
	}
}
