package clustertest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition"
)

// A read collects its batches and its aborted transactions in two steps, between which a deletion can remove the
// transaction.
func TestReadThatRacesADeletionListsItsAbortedTransactions(t *testing.T) {
	b := newBackupTest(t)
	n := startNode(t, env.NewMem())
	producer := client(t, n, kgo.TransactionalID("t"), kgo.ProducerLinger(0))
	const transactions = 200
	for range transactions + 1 { // the last marker may be late
		b.check(producer.BeginTransaction())
		produce(t, producer, "orders", "aborted")
		b.check(producer.EndTransaction(t.Context(), kgo.TryAbort))
	}
	p := leader(t, n, "orders", 0)
	request := partition.ReadRequest{MaxBytes: 1, MinOneBatch: true, ReadCommitted: true, ReplicaID: -1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}
	for ; request.Offset < 2*transactions; request.Offset += 2 {
		deleted := make(chan error, 1)
		go func() {
			_, err := p.DeleteRecords(request.Offset + 2)
			deleted <- err
		}()
		for res := p.Read(request); res.Err == nil; res = p.Read(request) {
			if res.Read.Bytes > 0 && len(res.Aborted) == 0 {
				t.Errorf("the record at offset %d looks committed", request.Offset)
			}
			if res.Read.Release(); len(deleted) > 0 {
				break
			}
		}
		b.check(<-deleted)
	}
}
