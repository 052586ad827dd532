package embedded_test

import (
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestTopicRestoreKeepsDueTimes(t *testing.T) {
	t.Parallel()
	ctx, now := t.Context(), time.Now()
	target := operations.Target{Bootstrap: streambustest.Start(t, embedded.Options{}).Addrs()}
	filler, err := operations.CreateAndFill(ctx, target, "jobs", 1, -1, map[string]string{"message.timestamp.type": "LogAppendTime", "delivery.delay.ms": "86400000"})
	if err != nil {
		t.Fatal(err)
	}
	for _, age := range []time.Duration{25 * time.Hour, 23 * time.Hour, 0} {
		err = errors.Join(err, filler.Write(ctx, operations.CopiedRecord{Timestamp: now.Add(-age)}))
	}
	if err := errors.Join(err, filler.Close(ctx)); err != nil {
		t.Fatal(err)
	}
	var waiting *operations.WaitingRecords
	testwait.Until(t, "the delay applies", func() bool {
		if topics, err := operations.DescribeTopics(ctx, target, []string{"jobs"}); err == nil {
			waiting = topics[0].Partitions[0].Waiting
		}
		return waiting != nil
	})
	if due, _ := time.Parse(time.RFC3339, waiting.NextDue); waiting.Records != 2 || due.Sub(now).Round(time.Minute) != time.Hour {
		t.Errorf("waiting: %+v, want 2 records, the first due an hour after %v", waiting, now)
	}
}
