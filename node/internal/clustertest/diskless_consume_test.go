package clustertest

import (
	"context"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestConsumeUntilEndReportsLostObjectAfterAbortedRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		producer := z.direct(kgo.TransactionalID("writer"))
		z.check(producer.BeginTransaction())
		z.produce(producer, 0, 1)
		kept := z.walObjects()
		z.produce(z.via(3), 1, 2)
		z.nodes[3].Diskless.Evict(math.MaxUint32) // else it would upload the object again
		for _, name := range z.walObjects() {
			if !slices.Contains(kept, name) {
				z.check(os.Remove(name))
			}
		}
		z.check(producer.EndTransaction(t.Context(), kgo.TryAbort))
		z.awaitEpochs(2) // the marker is written meanwhile

		options := cli.NewConsumeOptions("orders")
		options.UntilEnd = true
		options.ReadCommitted = true
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		if _, err := cli.Consume(ctx, target(t, z.nodes[1]), options, io.Discard); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("consume --until-end: %v", err)
		}
	})
}
