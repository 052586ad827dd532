package clustertest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestShareFetchNamesTheLeaderExceptToFranzGo(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		c := client(t, nodes[1])
		lead := ordersOnThree(t, c, nodes)
		produce(t, c, "orders", "one")
		follower := nodes[lead%3+1]
		topic, _ := follower.Quorum().Image().Topic("orders")
		for software, want := range map[string]int32{"apache-kafka-java": lead, "kgo": -1} {
			broker := client(t, follower, kgo.SoftwareNameAndVersion(software, "4.4.0")).SeedBrokers()[0]
			if _, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), broker); err != nil { // fetches use a second connection
				t.Fatal(err)
			}
			req := &kmsg.ShareFetchRequest{GroupID: new("workers"), MemberID: &software, MaxBytes: 1000, MaxRecords: 1, Topics: []kmsg.ShareFetchRequestTopic{
				{TopicID: topic.ID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}},
			}}
			resp, err := req.RequestWith(t.Context(), broker)
			if err != nil || resp.ErrorCode != 0 {
				t.Fatal(resp, err)
			}
			if p := resp.Topics[0].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code || p.CurrentLeader.LeaderID != want {
				t.Errorf("%s: error %d and leader %d, want leader %d", software, p.ErrorCode, p.CurrentLeader.LeaderID, want)
			}
		}
	})
}
