package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startBackoff is startSharing with a backoff that outlasts the test.
func startBackoff(t *testing.T, options ...brokerOption) *testBroker {
	b := startSharing(t, 1, options...)
	b.setGroup("g", "share.redelivery.backoff.ms", "3600000")
	return b
}

func (b *testBroker) shareKey() shares.Key {
	topic, _ := b.quorum.Image().Topic("t")
	return shares.Key{Group: "g", Topic: topic.ID}
}

// awaitBackoffs waits until exactly the given ranges are in backoff.
func (b *testBroker) awaitBackoffs(want string) {
	b.t.Helper()
	testwait.Until(b.t, "in backoff: "+want, func() bool {
		ranges, loaded := b.server.sharing.deliveries.WaitingRanges(b.shareKey(), 0, 100)
		var got []string
		for _, r := range ranges {
			got = append(got, fmt.Sprintf("%d-%d", r.First, r.Last))
		}
		return loaded && strings.Join(got, " ") == want
	})
}

func (b *testBroker) endBackoffs() {
	b.t.Helper()
	b.setGroup("g", "share.redelivery.backoff.ms", "1")
	b.awaitBackoffs("")
}

// await is fetch with a wait that outlasts a slow machine.
func (s *sharer) await() string {
	req := s.request()
	req.MaxWaitMillis = 60_000
	return s.show(roundTrip[*kmsg.ShareFetchResponse](s.client, req))
}

// poll is fetch without a wait.
func (s *sharer) poll() string {
	req := s.request()
	req.MaxWaitMillis = 0
	return s.show(roundTrip[*kmsg.ShareFetchResponse](s.client, req))
}

// acknowledge sends a ShareAcknowledge for partition 0 with one type for each offset from first on.
func (s *sharer) acknowledge(first int64, types string) {
	s.b.t.Helper()
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for i, c := range types {
		if c != '-' {
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: first + int64(i), LastOffset: first + int64(i), AcknowledgeTypes: []int8{int8(c - '0')},
			})
		}
	}
	resp := roundTrip[*kmsg.ShareAcknowledgeResponse](s.client, &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &s.group, MemberID: &s.member, ShareSessionEpoch: s.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.b.shareKey().Topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}},
	})
	s.epoch++
	mustBeCode(s.b.t, "ShareAcknowledge", resp.ErrorCode, nil)
	mustBeCode(s.b.t, "the partition", resp.Topics[0].Partitions[0].ErrorCode, nil)
}

// produceNumbered writes a batch of records whose values are their offsets.
func produceNumbered(c *client, first, records int, codec kafkaproto.Codec) {
	batch := kafkaproto.NewBuilder()
	batch.Codec = codec
	for o := first; o < first+records; o++ {
		batch.Append(kafkaproto.Record{Timestamp: 1, Key: fmt.Appendf(nil, "%x", uint64(o)*0x9e3779b97f4a7c15), Value: fmt.Append(nil, o)})
	}
	data, err := batch.Batch()
	must(c.t, err)
	mustBeCode(c.t, "produce", roundTrip[*kmsg.ProduceResponse](c, produceRequest("t", 0, data)).Topics[0].Partitions[0].ErrorCode, nil)
}

func TestScatteredRetriesShareAResponseWithNewRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, codec := range []kafkaproto.Codec{0, 3} { // none and lz4
			b := startBackoff(t)
			b.setGroup("g", "share.partition.max.record.locks", "100")
			producer, anna := b.dial(), b.share("anna")
			for i := range 4 {
				produceNumbered(producer, i*100, 100, codec)
				if got, want := anna.await(), fmt.Sprintf("0: %d-%d/1 ", i*100, i*100+99); !strings.HasPrefix(got, want) {
					t.Fatalf("behind waiting records: got %.40q, want %q", got, want)
				}
				anna.acknowledge(int64(i*100), strings.Repeat("1", 7)+[]string{"211", "111", "212", "122"}[i]+strings.Repeat("1", 90))
			}
			b.awaitBackoffs("7-7 207-207 209-209 308-309")
			anna.wants(anna.poll(), "")
			producer.mustProduce("t", 0, "new")
			b.endBackoffs()
			anna.wants(anna.await(), "0: 7-7/2 207-207/2 209-209/2 308-309/2 400-400/1 [7 207 209 308 309 new]")
		}
	})
}

func TestBatchWithDueAndNewRecordsIsSentOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t)
		b.dial().mustProduce("t", 0, "a", "b", "c", "d")
		b.dial().mustProduce("t", 0, "e")
		anna := b.share("anna")
		first := anna.request()
		first.MaxWaitMillis, first.MaxRecords, first.ShareAcquireMode = 60_000, 2, 1
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, first)), "0: 0-1/1 [a b c d]")
		anna.acknowledge(0, "21")
		b.endBackoffs()
		anna.wants(anna.await(), "0: 0-0/2 2-4/1 [a b c d e]")
	})
}

func TestIsolatedRetriesAlternateWithNewRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t)
		b.setGroup("g", "share.delivery.count.limit", "3")
		producer, anna := b.dial(), b.share("anna")
		producer.mustProduce("t", 0, "a", "b", "c")
		b.setGroup("g", "share.redelivery.backoff.ms", "1")
		for _, want := range []string{"0: 0-2/1 [a b c]", "0: 0-2/2 [a b c]"} {
			anna.wants(anna.await(), want)
			release := anna.request("0:0-2:2")
			release.MaxWaitMillis, release.MaxRecords = 0, 0
			anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, release)), "0:")
		}
		b.awaitBackoffs("")
		producer.mustProduce("t", 0, "new")
		for _, want := range []string{"0: 0-0/3 [a]", "0: 3-3/1 [new]", "0: 1-1/3 [b]", "0: 2-2/3 [c]"} {
			anna.wants(anna.await(), want)
		}
	})
}

func TestRetriesRespectMaxBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t)
		producer, large := b.dial(), strings.Repeat("x", 1000)
		for range 3 {
			producer.mustProduce("t", 0, large)
		}
		anna := b.share("anna")
		anna.await()
		anna.acknowledge(0, "212")
		producer.mustProduce("t", 0, large)
		b.endBackoffs()
		for _, want := range []string{"0: 0-0/2 [", "0: 2-2/2 [", "0: 3-3/1 ["} {
			req := anna.request()
			req.MaxBytes = 1500
			if got := anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, req)); got != want+large+"]" {
				t.Fatalf("got %.30q of %d bytes, want %q", got, len(got), want)
			}
		}
	})
}

func TestOnlyFailedRecordsBackOffWhenAMemberCloses(t *testing.T) {
	for _, test := range []struct{ name, software, acks, inBackoff, next string }{
		{"unacknowledged records", "apache-kafka-java", "1", "", "1-4/2"},
		{"a release by the application", "apache-kafka-java", "12", "1-1", "2-4/2"},
		{"franz-go releases the rest", "kgo", "12222", "", "1-4/2"},
		{"franz-go after a failure", "kgo", "21222", "0-0", "2-4/2"},
	} {
		bubble.Run(t, test.name, func(t *testing.T) {
			b := startBackoff(t)
			b.dial().mustProduce("t", 0, "a", "b", "c", "d", "e")
			anna, bert := b.share("anna"), b.share("bert")
			roundTrip[*kmsg.ApiVersionsResponse](anna.client, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: test.software, ClientSoftwareVersion: "1"})
			anna.wants(anna.await(), "0: 0-4/1 [a b c d e]")
			anna.epoch = lastShareEpoch
			anna.acknowledge(0, test.acks)
			anna.nc.Close()
			bert.wants(bert.await(), "0: "+test.next+" [a b c d e]")
			b.awaitBackoffs(test.inBackoff)
		})
	}
}

func TestRecordsOfALostConnectionBackOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t)
		b.dial().mustProduce("t", 0, "a", "b")
		anna := b.share("anna")
		anna.wants(anna.await(), "0: 0-1/1 [a b]")
		anna.nc.Close()
		b.awaitBackoffs("0-1")
	})
}

func TestFullBacklogIsReportedAndEndsByItself(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t, withConfig("group.share.partition.max.backoff.records=100"))
		producer, anna, deliveries := b.dial(), b.share("anna"), b.server.sharing.deliveries
		produceNumbered(producer, 0, 100, 0)
		producer.mustProduce("t", 0, "new")
		anna.await()
		anna.acknowledge(0, strings.Repeat("2", 100))
		anna.wants(anna.poll(), "")
		waiting, _ := deliveries.Waiting(b.shareKey())
		if records, paused := deliveries.Backlog(); records != 100 || paused != 1 || !waiting.AtLimit {
			t.Errorf("%d records wait, and %d partitions are paused", records, paused)
		}
		b.endBackoffs()
		if got := anna.await(); !strings.HasPrefix(got, "0: 0-99/2 [") {
			t.Fatalf("got %.40q", got)
		}
		anna.wants(anna.await(), "0: 100-100/1 [new]")
	})
}

func TestDeletedRecordsStopWaiting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t)
		producer, anna := b.dial(), b.share("anna")
		producer.mustProduce("t", 0, "a", "b")
		producer.mustProduce("t", 0, "c", "d")
		anna.await()
		anna.acknowledge(0, "2121")
		_, err := b.partition("t", 0).DeleteRecords(2)
		must(t, err)
		b.endBackoffs()
		anna.wants(anna.await(), "0: 2-2/2 [c]")
		anna.acknowledge(2, "1")
		req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}}
		if p := roundTrip[*kmsg.DescribeShareGroupOffsetsResponse](producer, req).Groups[0].Topics[0].Partitions[0]; p.StartOffset != 4 || p.Lag != 0 {
			t.Errorf("start offset %d, lag %d", p.StartOffset, p.Lag)
		}
	})
}

func TestDeletingWaitingRecordsEndsThePause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBackoff(t, withConfig("group.share.partition.max.backoff.records=100"))
		producer, anna := b.dial(), b.share("anna")
		produceNumbered(producer, 0, 100, 0)
		producer.mustProduce("t", 0, "new")
		anna.await()
		anna.acknowledge(0, strings.Repeat("2", 100))
		anna.wants(anna.poll(), "")
		_, err := b.partition("t", 0).DeleteRecords(40)
		must(t, err)
		anna.wants(anna.await(), "0: 100-100/1 [new]")
		b.awaitBackoffs("40-99")
	})
}

func TestNoRecordsWaitAfterTheOffsetsWereResetOrDeleted(t *testing.T) {
	for name, change := range map[string]func(shares.Key) any{
		"reset":   func(k shares.Key) any { return shares.Initialize{Key: k, StateEpoch: 1000} },
		"deleted": func(k shares.Key) any { return shares.Delete{Key: k} },
	} {
		bubble.Run(t, name, func(t *testing.T) {
			b := startBackoff(t)
			b.dial().mustProduce("t", 0, "a", "b")
			anna, deliveries := b.share("anna"), b.server.sharing.deliveries
			anna.wants(anna.await(), "0: 0-1/1 [a b]")
			anna.acknowledge(0, "22")
			anna.nc.Close()
			testwait.Until(t, "the share partition is unloaded", func() bool {
				records, _ := deliveries.Backlog()
				return records == 0
			})
			b.awaitBackoffs("0-1")
			done := make(chan error, 1)
			deliveries.State.Ask(b.shareKey(), change(b.shareKey()), func(_ any, err error) { done <- err })
			must(t, <-done)
			if waiting, _ := deliveries.Waiting(b.shareKey()); waiting.Records != 0 {
				t.Errorf("%d records wait", waiting.Records)
			}
			b.awaitBackoffs("")
		})
	}
}
