package clustertest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startFailingMember releases every record of a topic, as a member of the group workers.
func startFailingMember(t *testing.T, n *Node, topic string) {
	member := client(t, n, kgo.ShareGroup("workers"), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond))
	go func() {
		for t.Context().Err() == nil {
			member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckRelease) })
		}
	}()
}

// awaitKeyQueues waits until the group workers has these queues, each behind a record in backoff, and returns its description.
func (u apiUser) awaitKeyQueues(want string) (d operations.GroupDescription) {
	u.t.Helper()
	testwait.Until(u.t, "the queues are "+want, func() bool {
		var found struct{ Groups []operations.GroupDescription }
		_, response := u.call("GET /v1/groups/workers", "")
		if json.Unmarshal([]byte(response), &found) != nil || len(found.Groups) != 1 || found.Groups[0].KeyOrder == nil {
			return false
		}
		d = found.Groups[0]
		var got []string
		for _, q := range d.KeyOrder.Queues {
			key := "-"
			if q.Key != nil {
				key = *q.Key
			}
			if q.State == "backoff" {
				got = append(got, fmt.Sprintf("%s@%d:%d+%d", key, q.Partition, q.Offset, q.Blocked))
			}
		}
		return strings.Join(got, " ") == want
	})
	return d
}

func (u apiUser) produceKey(partition int, key string, records int) {
	u.must("POST /v1/records?topic=jobs", strings.Repeat(fmt.Sprintf(`{"partition":%d,"key":%q,"value":"job"}`+"\n", partition, key), records))
}

const orderedWithBackoff = `{"set":{"share.auto.offset.reset":"earliest","share.ordering.mode":"key","share.redelivery.backoff.ms":"3600000",
	"share.partition.max.record.locks":"100"}}`

func TestLongestKeyQueuesAreListedOnEveryNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, admins := startWaitingCluster(t)
		u := admins[0]
		u.must("PATCH /v1/configs/group/workers", orderedWithBackoff)
		u.must("POST /v1/topics", `{"topic":"jobs","partitions":12}`)
		for p := range 12 {
			u.produceKey(p, fmt.Sprint("k", p), p+2)
		}
		u.produceKey(0, "<b>", 21)
		u.produceKey(0, "y", 31)
		u.produceKey(0, "single", 1)
		startFailingMember(t, n, "jobs")
		const others = "k11@11:0+12 k10@10:0+11 k9@9:0+10 k8@8:0+9 k7@7:0+8 k6@6:0+7 k5@5:0+6 k4@4:0+5"
		for _, u := range admins {
			d := u.awaitKeyQueues("y@0:23+30 <b>@0:2+20 " + others)
			until, err := time.Parse(time.RFC3339, d.KeyOrder.Queues[0].Until)
			if err != nil || time.Until(until) < 50*time.Minute || d.KeyOrder.Queues[0].Deliveries != 1 {
				t.Errorf("%+v", d.KeyOrder)
			}
			u.expect("GET /group?name=workers", "", 200, "&lt;b&gt;")
		}

		bob := asBob(u)
		allowBob(u, "groups", "workers", "DESCRIBE")
		allowBob(u, "topics", "jobs", "DESCRIBE")
		bob.awaitKeyQueues("-@0:23+30 -@0:2+20 -@11:0+12 -@10:0+11 -@9:0+10 -@8:0+9 -@7:0+8 -@6:0+7 -@5:0+6 -@4:0+5")
		if page := bob.awaitPage("/group?name=workers", 200, "Showing the keys needs READ on jobs."); strings.Contains(page, "k11") {
			t.Errorf("DESCRIBE reveals a key: %s", page)
		}
		allowBob(u, "topics", "jobs", "READ")
		bob.awaitKeyQueues("y@0:23+30 <b>@0:2+20 " + others)
	})
}

func TestFullLookAheadIsNamedAsTheCauseOfLag(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, admins := startWaitingCluster(t)
		u := admins[0]
		u.must("PATCH /v1/configs/group/workers", orderedWithBackoff)
		u.must("POST /v1/topics", `{"topic":"jobs","partitions":4}`) // so the group's coordinator leads some, and not others
		for p, records := range []int{1100, 1100, 1100, 1000} {
			u.produceKey(p, "hot", records)
		}
		startFailingMember(t, n, "jobs")
		u.awaitPage("/v1/groups?details=true", 200, keyqueues.Full.Explain("3 partitions"))
		d := u.awaitKeyQueues("hot@0:0+999 hot@1:0+999 hot@2:0+999 hot@3:0+999")
		if notes := strings.Join(d.KeyOrder.Notes, "; "); notes != keyqueues.Full.Explain("jobs:0, jobs:1, jobs:2") || d.Diagnosis.Warning {
			t.Errorf("%s: %+v", notes, d.Diagnosis)
		}
		for p, want := range []keyqueues.State{keyqueues.Full, keyqueues.Full, keyqueues.Full, keyqueues.Open} {
			if d.Partitions[p].LookAhead != want || d.Diagnosis.AllPartitions[p].LookAhead != want {
				t.Errorf("partition %d is not %s: %+v, %+v", p, want, d.Partitions[p], d.Diagnosis.AllPartitions[p])
			}
		}

		u.must("PATCH /v1/configs/group/workers", `{"set":{"share.partition.max.record.locks":"200"}}`)
		u.awaitKeyQueues("hot@0:0+1099 hot@1:0+1099 hot@2:0+1099 hot@3:0+999")
		testwait.Until(t, "the remedy has ended the cause", func() bool { return !strings.Contains(u.must("GET /v1/groups/workers", ""), "look-ahead") })
	})
}

func TestKeyQueuesOfAStoppedLeaderAreUnknown(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t, "admin.listener=127.0.0.1:0")
		u := apiUser{t: t, address: g.nodes[1].AdminAddr()}
		u.must("PATCH /v1/configs/group/workers", orderedWithBackoff)
		u.must("POST /v1/topics", `{"topic":"jobs","partitions":3,"replicationFactor":1}`)
		for p := range 3 {
			u.produceKey(p, "k", 2)
		}
		startFailingMember(t, g.nodes[1], "jobs")
		u.awaitKeyQueues("k@0:0+1 k@1:0+1 k@2:0+1")
		jobs, _ := g.nodes[1].Quorum().Image().Topic("jobs")
		var remaining []string
		var lost kafkaproto.PartitionID
		for _, p := range jobs.Partitions {
			if p.Leader == 3 {
				lost = p.ID
			} else {
				remaining = append(remaining, fmt.Sprintf("k@%d:0+1", p.ID))
			}
		}
		stopNode(t, g.nodes[3])
		d := u.awaitKeyQueues(strings.Join(remaining, " "))
		if notes := strings.Join(d.KeyOrder.Notes, "; "); d.Partitions[lost].LookAhead != keyqueues.Unknown || !strings.Contains(notes, fmt.Sprintf("jobs:%d are unknown", lost)) {
			t.Errorf("%s: %+v", notes, d.Partitions[lost])
		}
	})
}

func TestGatewayRoutesKeyQueuesToEachLeader(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startGateways(t).client()
		alter := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.ordering.mode", Value: new("key")}},
		}}}
		if resp, err := alter.RequestWith(t.Context(), c); err != nil || resp.Resources[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		req := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders"}}}
		for id := range int32(3) {
			p := kmsg.ListOffsetsRequestTopicPartition{Partition: id, Timestamp: -1, CurrentLeaderEpoch: -1}
			keyqueues.Set(&p.UnknownTags, keyqueues.Request{Groups: []string{"workers"}})
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
		}
		testwait.Until(t, "all leaders report the group", func() bool {
			resp, err := req.RequestWith(t.Context(), c)
			if err != nil {
				return false
			}
			reported := 0
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					reported += len(keyqueues.ResponseIn(&p.UnknownTags).Groups)
				}
			}
			return reported == 3
		})
	})
}
