package compat

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestShareGroupResponsesMatchKafka compares the responses to share group requests, mainly invalid ones, with transcripts of Apache Kafka
// in testdata/sharewire.
func TestShareGroupResponsesMatchKafka(t *testing.T) {
	b := startBroker(t, "--set", "offsets.topic.num.partitions=1", "--set", "share.coordinator.state.topic.num.partitions=1")
	createTopic(t, b, "s", 1)
	createTopic(t, b, "u", 1)
	settleGroups(t, b)
	client := openClient(t, b, kgo.DefaultProduceTopic("s"))
	for range 6 {
		if err := client.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	runScenarios(t, b, topicIDs(t, b, "s", "u"), "sharewire", []wireScenario{{"sessions", shareSessions}, {"answers", shareAnswers}, {"admin", shareAdmin}})
}

// joinShare has a member join a group that begins at the first record of s, and waits until it has it. That is not in the transcript.
func joinShare(g *transcript, group, member string) {
	g.t.Helper()
	beginEarliest(g.t, g.broker, group)
	w := openWire(g.t, g.broker.addr)
	beat := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: member, SubscribedTopicNames: []string{"s"}}
	eventually(g.t, member+" has partitions", func() bool {
		resp := w.must(g.t, beat).(*kmsg.ShareGroupHeartbeatResponse)
		if resp.ErrorCode == 0 {
			beat.MemberEpoch = resp.MemberEpoch
		}
		return resp.Assignment != nil && len(resp.Assignment.TopicPartitions) > 0
	})
}

// shareFetch fetches from partitions of topics, "s:0". With "s:0:1-3:14" it says of the records 1 to 3 what the digits mean.
func shareFetch(g *transcript, group, member string, epoch, wait int32, rows ...string) *kmsg.ShareFetchRequest {
	req := &kmsg.ShareFetchRequest{GroupID: &group, MemberID: &member, ShareSessionEpoch: epoch, MaxWaitMillis: wait, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 100, BatchSize: 100}
	for _, a := range shareAcks(g, rows).Topics {
		t := kmsg.ShareFetchRequestTopic{TopicID: a.TopicID}
		for _, p := range a.Partitions {
			f := kmsg.ShareFetchRequestTopicPartition{Partition: p.Partition}
			for _, b := range p.AcknowledgementBatches {
				f.AcknowledgementBatches = append(f.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
			}
			t.Partitions = append(t.Partitions, f)
		}
		req.Topics = append(req.Topics, t)
	}
	return req
}

func shareAck(g *transcript, group, member string, epoch int32, rows ...string) *kmsg.ShareAcknowledgeRequest {
	req := shareAcks(g, rows)
	req.GroupID, req.MemberID, req.ShareSessionEpoch = &group, &member, epoch
	return req
}

func shareAcks(g *transcript, rows []string) *kmsg.ShareAcknowledgeRequest {
	req := &kmsg.ShareAcknowledgeRequest{}
	for _, row := range rows {
		parts := strings.Split(row, ":")
		p := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: int32(parts[1][0] - '0')}
		if len(parts) > 2 {
			b := kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{FirstOffset: int64(parts[2][0] - '0'), LastOffset: int64(parts[2][2] - '0')}
			for _, c := range parts[3] {
				b.AcknowledgeTypes = append(b.AcknowledgeTypes, int8(c-'0'))
			}
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, b)
		}
		req.Topics = append(req.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: g.anyTopicID(parts[0]), Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}})
	}
	return req
}

// share asks, and leaves the records themselves out of the transcript: they have times.
func (g *transcript) share(client string, version int16, req kmsg.Request) {
	g.t.Helper()
	g.begin(client, version, req)
	resp := g.receive(client)
	if fetched, ok := resp.(*kmsg.ShareFetchResponse); ok {
		for _, t := range fetched.Topics {
			for i := range t.Partitions {
				t.Partitions[i].Records = t.Partitions[i].Records[:0]
			}
		}
	}
	g.show(client, resp)
}

func shareSessions(g *transcript) {
	group := g.group("g")
	joinShare(g, group, "anna")
	for _, version := range []int16{1, 2} {
		g.note("version %d", version)
		ask := func(req kmsg.Request) { g.share("anna", version, req) }
		ask(shareFetch(g, group, "anna", 5, 0))
		ask(shareFetch(g, group, "anna", -1, 0))
		ask(shareAck(g, group, "anna", 0, "s:0:0-0:1"))
		ask(shareAck(g, group, "anna", 1, "s:0:0-0:1"))
		ask(shareFetch(g, group, "", 0, 0))
		ask(shareFetch(g, group, strings.Repeat("m", 37), 0, 0))
		ask(&kmsg.ShareFetchRequest{})
		ask(shareFetch(g, group, "anna", 0, 0, "s:0:0-0:1"))
		ask(shareFetch(g, group, "anna", 0, 5000, "s:0"))
		ask(shareFetch(g, group, "anna", 2, 0))
		ask(shareAck(g, group, "anna", 3))
		ask(shareAck(g, group, "anna", 1, "s:0:0-5:2"))
		if version == 1 { // later they are delivered for the fourth time, and Kafka may or may not give them one by one
			ask(shareFetch(g, group, "anna", 2, 5000))
		}
		ask(shareAck(g, group, "anna", -1))
		ask(shareAck(g, group, "anna", 3))
	}
}

func shareAnswers(g *transcript) {
	group := g.group("g")
	joinShare(g, group, "anna")
	joinShare(g, group, "bert")
	g.share("anna", 2, shareFetch(g, group, "anna", 0, 5000, "s:0"))
	g.share("bert", 2, shareFetch(g, group, "bert", 0, 0, "s:0"))
	epoch := int32(0)
	for _, rows := range [][]string{
		{"s:0:2-1:1"}, {"s:0:0-2:11"}, {"s:0:0-0:"}, {"s:0:0-0:5"}, {"s:0:0-0:4"}, {"s:0:4-7:1"}, {"s:0:7-8:1"}, {"s:1:0-0:1"}, {"none:0:0-0:1"}, {"u:0:0-0:1"}, {"s:0"},
		{"s:0:0-1:13"}, {"s:0:0-0:1"}, {"s:0:1-2:1"}, {"s:0:3-3:1"}, {"s:0:3-3:1"},
	} {
		epoch++
		g.share("anna", 2, shareAck(g, group, "anna", epoch, rows...))
	}
	g.note("somebody else's, and a renewal")
	g.share("bert", 2, shareAck(g, group, "bert", 1, "s:0:4-4:1"))
	renew := shareAck(g, group, "anna", epoch+1, "s:0:4-4:4")
	renew.IsRenewAck = true
	g.share("anna", 2, renew)
	wrong := shareFetch(g, group, "anna", epoch+2, 1, "s:0:4-4:4")
	wrong.IsRenewAck = true
	g.share("anna", 2, wrong)
	g.share("anna", 1, shareAck(g, group, "anna", epoch+2, "s:0:4-4:4"))
	g.share("anna", 2, shareFetch(g, group, "anna", epoch+3, 0, "s:0:4-5:1"))
}

func shareAdmin(g *transcript) {
	group := g.group("g")
	describe := func(group string, topics ...string) {
		req := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
		for _, topic := range topics {
			req.Topics = append(req.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic, Partitions: []int32{0, 1}})
		}
		g.share("admin", 1, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{req}})
	}
	alter := func(group, topic string, partition int32, offset int64) {
		g.share("admin", 0, &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}},
		}}})
	}
	remove := func(group, topic string) {
		g.share("admin", 0, &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}})
	}
	describe(group)
	describe(group, "s", "none")
	remove(group, "s")
	remove("", "s")
	alter("", "s", 0, 1)
	alter(group, "none", 0, 1)
	alter(group, "s", 7, 1)
	alter(group, "s", 0, 2)
	describe(group)
	describe(group, "s")
	remove(group, "none")
	remove(group, "u")
	remove(group, "s")
	describe(group)
	g.note("with a member")
	joinShare(g, group, "anna")
	alter(group, "s", 0, 1)
	remove(group, "s")
}
