package operations

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFailedShareGroupDoesNotHideOtherOffsets(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.DescribeShareGroupOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
		resp.Groups = []kmsg.DescribeShareGroupOffsetsResponseGroup{
			{GroupID: "failed", ErrorCode: kerr.UnknownServerError.Code},
			{GroupID: "healthy", Topics: []kmsg.DescribeShareGroupOffsetsResponseGroupTopic{
				{Topic: "a", Partitions: []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{{StartOffset: 7}}},
			}},
		}
		return resp, nil, true
	})
	admin, _, done, err := Target{Bootstrap: c.ListenAddrs()}.adminClient(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	healthy := &GroupDescription{Group: "healthy"}
	_, err = addShareOffsets(t.Context(), admin, []*GroupDescription{{Group: "failed"}, healthy})
	if !errors.Is(err, kerr.UnknownServerError) || len(healthy.Partitions) != 1 || *healthy.Partitions[0].Committed != 7 {
		t.Errorf("got %+v, %v", healthy.Partitions, err)
	}
}
