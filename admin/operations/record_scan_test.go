package operations

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
)

// storeUnreadable returns a cluster and a scanner for it. The partition jobs:0 has a bad batch at offsets 3 to 5, between two good ones.
func storeUnreadable(t *testing.T, bad []byte, opts ...kfake.Opt) (Target, *recordScanner) {
	target := fake(t, append(opts, kfake.SeedTopics(1, "jobs"))...)
	client, err := target.connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	scanner := newRecordScanner(client, time.Minute)
	topic, err := scanner.topic(t.Context(), "jobs")
	if err != nil {
		t.Fatal(err)
	}
	for _, batch := range [][]byte{badbatch.Good(5), bad, badbatch.Good(5)} {
		kafkaproto.Batch(batch).SetPartitionLeaderEpoch(kafkaproto.NoLeaderEpoch)
		req := &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "jobs", TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
		}}
		resp, err := req.RequestWith(t.Context(), client.Broker(int(topic.Partitions[0].Leader)))
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return target, scanner
}

func TestScanNamesTheOffsetsOfAnUnreadableBatch(t *testing.T) {
	_, scanner := storeUnreadable(t, badbatch.Unreadable(5)["too few records"])
	p := topicPartition{"jobs", 0}
	err := scanner.scan(t.Context(), p, []OffsetRange{{0, 9}}, func(kafkaproto.Batch, kafkaproto.Record) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "offsets 3 to 5") {
		t.Errorf("the batch's error: %v", err)
	}
	err = scanner.scan(t.Context(), p, []OffsetRange{{3, 9}}, func(kafkaproto.Batch, kafkaproto.Record) error { return errPageFull })
	if err != errPageFull {
		t.Errorf("the visitor's error: %v", err)
	}
}

// A share group turns an unreadable batch into dead letters. They must not block the redrive of all others.
func TestUnreadableOriginalIsUnsendable(t *testing.T) {
	for name, bad := range badbatch.Unreadable(5) {
		_, scanner := storeUnreadable(t, bad)
		p := topicPartition{"jobs", 0}
		letter := func(offset int64) *deadLetter { return &deadLetter{source: recordPosition{p, offset}, written: 6} }
		before, copied, unreadable, after := letter(2), letter(4), letter(5), letter(6)
		copied.value = []byte("copy")
		var warnings []string
		reader := &deadLetterReader{scanner: scanner, warn: func(warning string) { warnings = append(warnings, warning) }}
		if err := reader.findOriginals(t.Context(), []*deadLetter{before, copied, unreadable, after}); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if len(warnings) != 1 || !strings.Contains(warnings[0], "jobs:0: cannot read the batch with offsets 3 to 5") {
			t.Errorf("%s: the warnings are %q", name, warnings)
		}
		if before.original == nil || after.original == nil || copied.unsendable != nil {
			t.Errorf("%s: the other dead letters are %+v, %+v and %+v", name, before, copied, after)
		}
		if name != "too many records" && !errors.Is(unreadable.unsendable, errOriginalUnreadable) { // its first three records can be read
			t.Errorf("%s: %+v", name, unreadable)
		}
	}
}
