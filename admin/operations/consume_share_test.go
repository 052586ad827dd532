package operations

import (
	"context"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/badbatch"
)

// valueLines is a RecordSink that keeps each value as a line.
type valueLines struct{ strings.Builder }

func (l *valueLines) Record(r *kgo.Record) error {
	l.WriteString(string(r.Value) + "\n")
	return nil
}

func (*valueLines) Flush() error { return nil }

func TestShareConsumerKeepsTheRecordsAfterAnUnreadableBatch(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	// kgo releases the batch and fetches it again until the client closes. At the delivery limit, the broker would archive it.
	noLimit := kfake.BrokerConfigs(map[string]string{"group.share.delivery.count.limit": strconv.Itoa(math.MaxInt32)})
	target, scanner := storeUnreadable(t, badbatch.Unreadable(5)["garbage"], noLimit)
	earliest := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	if _, err := earliest.RequestWith(ctx, scanner.client); err != nil {
		t.Fatal(err)
	}
	o := MemberOptions{Group: "workers"}
	o.Topics = []string{"jobs"}
	var out valueLines
	for attempt := 0; attempt < 4 && out.Len() == 0; attempt++ { // kgo may report the error first, and then releases the good records
		if _, err := ReadAsSharer(ctx, target, o, &out); err == nil || !strings.Contains(err.Error(), "gzip") {
			t.Fatalf("the unreadable batch is reported as %v", err)
		}
	}
	if out.String() != strings.Repeat("good\n", 2*badbatch.Offsets) {
		t.Errorf("read %q, want the batches before and after the unreadable one", out.String())
	}
	offsets, err := sharePartitions(t.Context(), kadm.NewClient(scanner.client), "workers")
	if start := offsets[topicPartition{"jobs", 0}].StartOffset; err != nil || start != 3 {
		t.Errorf("the group is at offset %d, %v", start, err)
	}
}
