package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// rejectingTarget returns a cluster that calls rejected and responds with an error to every Produce request.
func rejectingTarget(t *testing.T, code *kerr.Error, rejected func()) operations.Target {
	c := kfake.MustCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "a"))
	t.Cleanup(c.Close)
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: code, Count: -1, When: func(kmsg.Request) bool {
		rejected()
		return true
	}})
	return operations.Target{Bootstrap: c.ListenAddrs(), Timeout: 2 * time.Second, Options: []kgo.Opt{kgo.MetadataMinAge(100 * time.Millisecond)}}
}

// produceFailure produces one record, and returns its error.
func produceFailure(ctx context.Context, t *testing.T, target operations.Target, timeout time.Duration) (failure error) {
	t.Helper()
	o := NewProduceOptions("a")
	o.Timeout = timeout
	o.PerRecord = func(r operations.ProducedRecord) { failure = r.Err }
	result := make(chan error, 1)
	go func() {
		_, err := Produce(ctx, target, o, strings.NewReader("x\n"))
		result <- err
	}()
	testwait.Until(t, "Produce returns", func() bool { return len(result) > 0 })
	if err := <-result; err != nil && !errors.Is(err, ctx.Err()) {
		t.Fatal(err)
	}
	return failure
}

func TestDeliveryTimeoutFailsRecordsWithUnknownOutcome(t *testing.T) {
	t.Parallel()
	target := rejectingTarget(t, kerr.NotEnoughReplicasAfterAppend, func() {})
	if err := produceFailure(t.Context(), t, target, time.Millisecond); err == nil || !strings.Contains(operations.Explain(err), "not acknowledged within") {
		t.Errorf("got %v", err)
	}
}

func TestInterruptAbandonsRejectedRecords(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if err := produceFailure(ctx, t, rejectingTarget(t, kerr.NotEnoughReplicas, interrupt), time.Hour); err == nil || !strings.Contains(err.Error(), "interrupted before the broker acknowledged the record") {
		t.Errorf("got %v", err)
	}
}
