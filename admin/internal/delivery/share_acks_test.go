package delivery

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The share consumers of cli and bench rely on this. Before franz-go 1.22.4, the call did not return.
func TestFlushAcksRetriesWhileRecordsAreBuffered(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.check(c.CreateTopic("jobs", 1, nil))
		member, err := c.connect(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
		c.check(err)
		defer member.Close()
		time.Sleep(20 * time.Second) // the group starts at the latest offset
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		c.fill("jobs", 0, 2)
		c.check(member.PollRecords(ctx, 1).Err())
		time.Sleep(time.Second)

		attempts := 0
		c.ControlKey(kmsg.ShareAcknowledge.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			result := kmsg.NewShareAcknowledgeResponseTopicPartition()
			result.CurrentLeader.LeaderID = -1
			attempts++
			if attempts < 4 {
				c.KeepControl()
				result.ErrorCode = kerr.CoordinatorNotAvailable.Code
			}
			resp := req.ResponseKind().(*kmsg.ShareAcknowledgeResponse)
			for _, topic := range req.(*kmsg.ShareAcknowledgeRequest).Topics {
				resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{
					TopicID: topic.TopicID, Partitions: []kmsg.ShareAcknowledgeResponseTopicPartition{result},
				})
			}
			return resp, nil, true
		})
		member.MarkAcks(kgo.AckAccept)
		c.check(member.FlushAcks(ctx))
		if attempts != 4 {
			t.Errorf("%d attempts, want 4", attempts)
		}
	})
}
