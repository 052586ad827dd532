package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// sharer is a member of a share group on a connection of its own.
type sharer struct {
	*client
	b             *testBroker
	group, member string
	epoch         int32 // of its session
	version       int16
	records       int32
}

// startSharing starts a broker with topic t, which has some partitions, and groups that begin at the first record.
func startSharing(t testing.TB, partitions int32, options ...brokerOption) *testBroker {
	b := startBroker(t, append([]brokerOption{withConfig("share.coordinator.state.topic.num.partitions=3", "offsets.topic.num.partitions=3")}, options...)...)
	b.createTopic("t", partitions)
	return b
}

// setGroup sets a property of a group.
func (b *testBroker) setGroup(group, name, value string) {
	b.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	mustBeCode(b.t, name, roundTrip[*kmsg.IncrementalAlterConfigsResponse](b.dial(), req).Resources[0].ErrorCode, nil)
}

// share has a member join group g, which reads topic t from its beginning, and waits until it has all partitions.
func (b *testBroker) share(member string) *sharer {
	b.t.Helper()
	s := &sharer{client: b.dial(), b: b, group: "g", member: member, version: 2, records: 100}
	b.setGroup("g", "share.auto.offset.reset", "earliest")
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: member, SubscribedTopicNames: []string{"t"}}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey = "g"
	roundTrip[*kmsg.FindCoordinatorResponse](s.client, find)
	topic, _ := b.quorum.Image().Topic("t")
	testwait.Until(b.t, member+" has partitions", func() bool {
		resp := roundTrip[*kmsg.ShareGroupHeartbeatResponse](s.client, req)
		mustBeCode(b.t, "heartbeat", resp.ErrorCode, nil)
		req.MemberEpoch = resp.MemberEpoch
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) == 1 && resp.Assignment.TopicPartitions[0].TopicID == topic.ID
	})
	return s
}

// request is the member's next ShareFetch. Each of acks is "partition:first-last:types".
func (s *sharer) request(acks ...string) *kmsg.ShareFetchRequest {
	req := kmsg.NewPtrShareFetchRequest()
	req.Version, req.GroupID, req.MemberID, req.ShareSessionEpoch = s.version, &s.group, &s.member, s.epoch
	req.MaxWaitMillis, req.MaxBytes, req.MaxRecords, req.BatchSize = 2000, 1<<20, s.records, 100
	topic, _ := s.b.quorum.Image().Topic("t")
	t := kmsg.ShareFetchRequestTopic{TopicID: topic.ID}
	if s.epoch == 0 {
		for p := range topic.Partitions {
			t.Partitions = append(t.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: int32(p)})
		}
	}
	for _, a := range acks {
		var p int32
		b := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{}
		var types string
		if _, err := fmt.Sscanf(a, "%d:%d-%d:%s", &p, &b.FirstOffset, &b.LastOffset, &types); err != nil {
			s.b.t.Fatal(a, err)
		}
		for _, c := range types {
			b.AcknowledgeTypes = append(b.AcknowledgeTypes, int8(c-'0'))
		}
		t.Partitions = append(t.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p, AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{b}})
	}
	if len(t.Partitions) > 0 {
		req.Topics = append(req.Topics, t)
	}
	s.epoch++
	return req
}

// fetch returns what the member gets: "0: 0-2/1 [a b c]" for three records of partition 0, delivered for the first time.
func (s *sharer) fetch(acks ...string) string {
	s.b.t.Helper()
	return s.show(roundTrip[*kmsg.ShareFetchResponse](s.client, s.request(acks...)))
}

func (s *sharer) show(resp *kmsg.ShareFetchResponse) string {
	if resp.ErrorCode != 0 {
		return kafkaproto.ErrorForCode(resp.ErrorCode).Name
	}
	var out []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			text := fmt.Sprint(p.Partition, ":")
			for _, code := range []int16{p.ErrorCode, p.AcknowledgeErrorCode} {
				if code != 0 {
					text += " " + kafkaproto.ErrorForCode(code).Name
				}
			}
			for _, a := range p.AcquiredRecords {
				text += fmt.Sprintf(" %d-%d/%d", a.FirstOffset, a.LastOffset, a.DeliveryCount)
			}
			if len(p.Records) > 0 {
				text += fmt.Sprint(" ", valuesIn(s.b.t, p.Records))
			}
			if empty := fmt.Sprint(p.Partition, ":"); s.epoch == 1 && text == empty {
				continue // the first response lists every partition
			}
			out = append(out, text)
		}
	}
	return strings.Join(out, ", ")
}

func (s *sharer) wants(got, want string) {
	s.b.t.Helper()
	if got != want {
		s.b.t.Fatalf("%s got %q, want %q", s.member, got, want)
	}
}

func TestMembersShareThePartitionsOfATopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for version := range int16(2) {
			b := startSharing(t, 1)
			producer := b.dial()
			producer.mustProduce("t", 0, "a", "b")
			producer.mustProduce("t", 0, "c")
			anna, bert := b.share("anna"), b.share("bert")
			anna.version, bert.version = version+1, version+1
			anna.records = 2
			anna.wants(anna.fetch(), "0: 0-1/1 [a b]")
			bert.wants(bert.fetch(), "0: 2-2/1 [c]")
			producer.mustProduce("t", 0, "d")
			anna.wants(anna.fetch("0:0-0:1"), "0: 3-3/1 [d]")
			bert.records = 1
			anna.wants(bert.fetch("0:2-2:2"), "0: 2-2/2 [c]")
			// When a member's connection ends, others get its records.
			anna.nc.Close()
			bert.wants(bert.fetch("0:2-2:1"), "0: 1-1/2 [a b]")
			bert.wants(bert.fetch("0:1-1:1"), "0: 3-3/2 [d]")
		}
	})
}

func TestAMemberWaitsForRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 2)
		anna, bert, producer := b.share("anna"), b.share("bert"), b.dial()
		first, second := anna.request(), bert.request()
		first.MaxWaitMillis, second.MaxWaitMillis = 60_000, 60_000
		a, c := anna.send(first), bert.send(second)
		b.waits(2)
		producer.mustProduce("t", 1, "x")
		// Otherwise one member could acquire both records, and leave the other waiting.
		testwait.Until(t, "one member has a record", func() bool { return b.waiting() == 1 })
		producer.mustProduce("t", 0, "y")
		got := []string{anna.show(anna.receive(a, first).(*kmsg.ShareFetchResponse)), bert.show(bert.receive(c, second).(*kmsg.ShareFetchResponse))}
		if slices.Sort(got); !slices.Equal(got, []string{"0: 0-0/1 [y]", "1: 0-0/1 [x]"}) {
			t.Errorf("got %q", got)
		}
		third := anna.request()
		third.MaxWaitMillis = 20
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, third)), "")
	})
}

func TestExpiredLockReleasesRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1, withConfig("group.share.min.record.lock.duration.ms=1000"))
		b.setGroup("g", "share.record.lock.duration.ms", "1000")
		b.dial().mustProduce("t", 0, "a")
		anna, bert := b.share("anna"), b.share("bert")
		anna.wants(anna.fetch(), "0: 0-0/1 [a]")
		req := bert.request()
		req.MaxWaitMillis = 60_000
		bert.wants(bert.show(roundTrip[*kmsg.ShareFetchResponse](bert.client, req)), "0: 0-0/2 [a]")
		last := anna.request("0:0-0:1")
		last.MaxWaitMillis = 0
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, last)), "0: INVALID_RECORD_STATE")
	})
}

func TestShareFetchSkipsUncommittedRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1, withOpenTransactions())
		c := b.dial()
		b.setGroup("g", "share.isolation.level", "read_committed")
		c.mustProduce("t", 0, "a")
		for id, commit := range []bool{true, false} {
			batch := buildBatch(func(to *kafkaproto.Builder) {
				to.ProducerID, to.ProducerEpoch, to.BaseSequence, to.Transactional = kafkaproto.ProducerID(id), 0, 0, true
			}, fmt.Sprint(commit))
			req := produceRequest("t", 0, batch)
			req.TransactionID = ptr("id")
			mustBeCode(t, "produce", roundTrip[*kmsg.ProduceResponse](c, req).Topics[0].Partitions[0].ErrorCode, nil)
			end := kmsg.NewPtrWriteTxnMarkersRequest()
			end.Version = 1
			end.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: int64(id), Committed: commit, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}}}
			roundTrip[*kmsg.WriteTxnMarkersResponse](c, end)
		}
		c.mustProduce("t", 0, "z")
		anna := b.share("anna")
		got := anna.fetch()
		if !strings.HasPrefix(got, "0: 0-1/1 5-5/1 ") {
			t.Errorf("got %q", got)
		}
	})
}

func TestShareSessionsHaveTheirEpochs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1, withConfig("group.share.max.share.sessions=2"))
		anna := b.share("anna")
		anna.epoch = 3
		anna.wants(anna.fetch(), "SHARE_SESSION_NOT_FOUND")
		anna.epoch = -1
		anna.wants(anna.fetch(), "SHARE_SESSION_NOT_FOUND")
		anna.epoch = 0
		anna.wants(anna.fetch("0:0-0:1"), "INVALID_REQUEST")
		b.dial().mustProduce("t", 0, "a", "b")
		anna.epoch = 0
		anna.wants(anna.fetch(), "0: 0-1/1 [a b]")
		anna.epoch = 2
		anna.wants(anna.fetch(), "INVALID_SHARE_SESSION_EPOCH")
		anna.epoch = 1
		anna.wants(anna.fetch("0:0-0:1"), "0:")
		bert, carl := b.share("bert"), b.share("carl")
		late := bert.request()
		late.MaxWaitMillis = 10
		bert.wants(bert.show(roundTrip[*kmsg.ShareFetchResponse](bert.client, late)), "")
		late = carl.request()
		late.MaxWaitMillis = 10
		carl.wants(carl.show(roundTrip[*kmsg.ShareFetchResponse](carl.client, late)), "SHARE_SESSION_LIMIT_REACHED")
		anna.epoch = -1
		anna.wants(anna.fetch(), "")
		bert.wants(bert.fetch(), "0: 1-1/2 [a b]")
	})
}

func TestInvalidAcknowledgementsAreRejectedWithoutLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		b.dial().mustProduce("t", 0, "a", "b", "c")
		anna := b.share("anna")
		anna.wants(anna.fetch(), "0: 0-2/1 [a b c]")
		for ack, want := range map[string]string{
			"0:1-0:1": "INVALID_REQUEST", "0:0-1:111": "INVALID_REQUEST", "0:0-1:5": "INVALID_REQUEST", "0:0-1:4": "INVALID_REQUEST",
			"0:2-3:1": "INVALID_REQUEST", "0:0-2147483647:1": "INVALID_REQUEST", "0:9-9:1": "INVALID_REQUEST",
		} {
			req := anna.request(ack)
			req.MaxWaitMillis = 0
			if got := anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, req)); !strings.HasSuffix(got, ": "+want) {
				t.Errorf("%s: %q, want %s", ack, got, want)
			}
		}
		bert := b.share("bert")
		bert.fetch()
		bert.wants(bert.fetch("7:0-1:1"), "7: UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_OR_PARTITION")
		renew := anna.request("0:0-2:4")
		renew.IsRenewAck = true
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, renew)), "INVALID_REQUEST")
		anna.epoch--
		renew = anna.request("0:0-2:4")
		renew.IsRenewAck, renew.MaxWaitMillis, renew.MaxBytes, renew.MaxRecords = true, 0, 0, 0
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, renew)), "0:")
		last := anna.request("0:0-2:1")
		last.MaxWaitMillis = 0
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, last)), "0:")
		last = anna.request("0:0-2:1")
		last.MaxWaitMillis = 0
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, last)), "0:") // already acknowledged
	})
}

// Clients move a partition with an error to the leader that is named beside it, and node 0 may exist.
func TestOnlyAPartitionThatHasMovedNamesALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		b.dial().mustProduce("t", 0, "a")
		anna := b.share("anna")
		anna.fetch()
		topic, _ := b.quorum.Image().Topic("t")
		ack := kmsg.NewPtrShareAcknowledgeRequest()
		ack.Version, ack.GroupID, ack.MemberID, ack.ShareSessionEpoch = 2, &anna.group, &anna.member, anna.epoch
		ack.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: 9, LastOffset: 9, AcknowledgeTypes: []int8{1}}},
		}}}}
		p := roundTrip[*kmsg.ShareAcknowledgeResponse](anna.client, ack).Topics[0].Partitions[0]
		if p.ErrorCode == 0 || p.CurrentLeader.LeaderID != -1 || p.CurrentLeader.LeaderEpoch != -1 {
			t.Errorf("ShareAcknowledge: error %d, leader %v", p.ErrorCode, p.CurrentLeader)
		}
	})
}

func TestWithoutTheFeatureThereAreNoShareGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		c := b.dial()
		resp := roundTrip[*kmsg.UpdateFeaturesResponse](c, updateFeatures(1, featureUpdate(controller.ShareVersion, 0, 2)))
		mustBeCode(t, "downgrade", resp.ErrorCode, nil)
		req := kmsg.NewPtrShareFetchRequest()
		req.Version = 1
		mustBeCode(t, "fetch", roundTrip[*kmsg.ShareFetchResponse](c, req).ErrorCode, kafkaproto.ErrUnsupportedVersion)
		beat := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}}
		mustBeCode(t, "heartbeat", roundTrip[*kmsg.ShareGroupHeartbeatResponse](c, beat).ErrorCode, kafkaproto.ErrUnsupportedVersion)
	})
}

func TestRejectedRecordsBecomeDeadLetters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 3, withConfig("errors.deadletterqueue.auto.create.topics.enable=true", "num.partitions=2"))
		b.setGroup("g", "errors.deadletterqueue.topic.name", "dlq.g")
		b.setGroup("g", "errors.deadletterqueue.copy.record.enable", "true")
		b.setGroup("g", "share.delivery.count.limit", "2")
		c := b.dial()
		c.mustProduce("t", 2, "a", "b", "c")
		anna := b.share("anna")
		anna.wants(anna.fetch(), "2: 0-2/1 [a b c]")
		anna.wants(anna.fetch("2:0-2:321"), "2: 1-1/2 [a b c]")
		last := anna.request("2:1-1:2")
		last.MaxWaitMillis = 0
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, last)), "2:")
		var letters []string
		testwait.Until(t, "both letters are there", func() bool {
			letters = letters[:0]
			resp := roundTrip[*kmsg.FetchResponse](c, fetchRequest("dlq.g", 0, 0))
			for bytes := resp.Topics[0].Partitions[0].RecordBatches; len(bytes) > 0; {
				batch, rest, err := kafkaproto.NextBatch(bytes)
				must(t, err)
				bytes = rest
				must(t, kafkaproto.Records(batch, func(r kafkaproto.Record) error {
					text := string(r.Value)
					for _, h := range r.Headers {
						text += fmt.Sprintf(" %s=%s", strings.TrimPrefix(h.Key, "__dlq.errors."), h.Value)
					}
					letters = append(letters, text)
					return nil
				}))
			}
			return len(letters) == 2
		})
		want := []string{
			"a topic=t partition=2 offset=0 group=g delivery.count=1 message=Offset rejected by client.",
			"b topic=t partition=2 offset=1 group=g delivery.count=2 message=Offset delivery count exceeded the threshold.",
		}
		if slices.Sort(letters); !slices.Equal(letters, want) { // they are written concurrently, in any order
			t.Errorf("got %q", letters)
		}
	})
}

// The log between the first and the last record of a range may exceed the size of one dead-letter batch.
func TestDeadLettersHaveCopiesHoweverLargeTheLogIs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1, withConfig("errors.deadletterqueue.auto.create.topics.enable=true"))
		b.setGroup("g", "errors.deadletterqueue.topic.name", "dlq.g")
		b.setGroup("g", "errors.deadletterqueue.copy.record.enable", "true")
		c, large := b.dial(), strings.Repeat("x", 600_000)
		c.mustProduce("t", 0, large, "a")
		c.mustProduce("t", 0, "b", large)
		anna := b.share("anna")
		first := anna.request()
		first.MaxBytes = 2 << 20
		if got := anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, first)); !strings.HasPrefix(got, "0: 0-3/1 ") {
			t.Fatalf("got %.100q", got)
		}
		last := anna.request("0:0-3:1331")
		last.MaxWaitMillis = 0
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, last)), "0:")
		var letters []string
		testwait.Until(t, "both letters are there", func() bool {
			letters = valuesIn(t, roundTrip[*kmsg.FetchResponse](c, fetchRequest("dlq.g", 0, 0)).Topics[0].Partitions[0].RecordBatches)
			return len(letters) == 2
		})
		if !slices.Equal(letters, []string{"a", "b"}) {
			t.Errorf("got %q", letters)
		}
	})
}

// If the dead-letter topic cannot be written, the records are still completed.
func TestUnwritableDeadLettersDoNotBlockDelivery(t *testing.T) {
	for name, topic := range map[string]string{"another prefix": "letters", "no such topic": "dlq.missing", "a topic that does not take them": "dlq.others"} {
		bubble.Run(t, name, func(t *testing.T) {
			b := startSharing(t, 1)
			b.createTopic("letters", 1)
			b.createTopic("dlq.others", 1)
			b.setGroup("g", "errors.deadletterqueue.topic.name", topic)
			c := b.dial()
			c.mustProduce("t", 0, "a", "b")
			anna := b.share("anna")
			anna.wants(anna.fetch(), "0: 0-1/1 [a b]")
			last := anna.request("0:0-1:31")
			last.MaxWaitMillis = 0
			anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, last)), "0:")
			testwait.Until(t, "both records are done", func() bool {
				req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}}
				topics := roundTrip[*kmsg.DescribeShareGroupOffsetsResponse](c, req).Groups[0].Topics
				return len(topics) == 1 && topics[0].Partitions[0].StartOffset == 2
			})
			if _, ok := b.quorum.Image().Topic("dlq.missing"); ok {
				t.Error("a topic was created that nobody allowed")
			}
			for _, other := range []string{"letters", "dlq.others"} {
				if resp := roundTrip[*kmsg.FetchResponse](c, fetchRequest(other, 0, 0)); len(resp.Topics[0].Partitions[0].RecordBatches) > 0 {
					t.Errorf("there is a letter in %s", other)
				}
			}
		})
	}
}

func TestNewShareGroupKeepsStartOffsetAcrossLeaderChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		c := b.dial()
		c.mustProduce("t", 0, "old")
		anna := b.share("anna")
		b.setGroup("g", "share.auto.offset.reset", "latest")
		first := anna.request()
		first.MaxWaitMillis = 200
		anna.wants(anna.show(roundTrip[*kmsg.ShareFetchResponse](anna.client, first)), "")
		testwait.Until(t, "its place is stored", func() bool {
			req := &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}}
			topics := roundTrip[*kmsg.DescribeShareGroupOffsetsResponse](c, req).Groups[0].Topics
			return len(topics) == 1 && topics[0].Partitions[0].StartOffset == 1 && topics[0].Partitions[0].Lag == 0
		})
		b.reregister()
		c.mustProduce("t", 0, "meanwhile")
		anna.wants(anna.fetch(), "0: 1-1/1 [meanwhile]")
	})
}

func TestAMemberAboveItsQuotaKeepsItsRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startSharing(t, 1)
		b.dial().mustProduce("t", 0, strings.Repeat("x", 30_000))
		anna := b.share("anna")
		b.setQuota(security.ConsumerByteRate, 1_000)
		resp := roundTrip[*kmsg.ShareFetchResponse](anna.client, anna.request())
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions[0].AcquiredRecords) != 1 || resp.ThrottleMillis == 0 {
			t.Errorf("%d topics, throttled for %d ms", len(resp.Topics), resp.ThrottleMillis)
		}
	})
}
