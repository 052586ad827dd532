package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// keyQueues sends a request for partition 0 of topic t.
func (b *testBroker) keyQueues(request keyqueues.Request) (keyqueues.Response, int16) {
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp = -1
	keyqueues.Set(&p.UnknownTags, request)
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 7
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	got := roundTrip[*kmsg.ListOffsetsResponse](b.dial(), req).Topics[0].Partitions[0]
	return keyqueues.ResponseIn(&got.UnknownTags), got.ErrorCode
}

func TestKeyQueuesNeedTheGroupsACL(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startSharing(t, 1, func(s *brokerSetup) { s.authorizer = rec })
		b.setGroup("g", "share.ordering.mode", "key")
		valid := keyqueues.Request{Groups: []string{"g", "unordered"}}
		for i, row := range []struct {
			request keyqueues.Request
			denied  permission
			err     *kafkaproto.Error
		}{
			{request: valid},
			{request: valid, denied: readTopic},
			{request: valid, denied: describeGroup, err: kafkaproto.ErrGroupAuthorizationFailed},
			{request: keyqueues.Request{Groups: valid.Groups, Limit: -1}, err: kafkaproto.ErrInvalidRequest},
			{request: keyqueues.Request{Groups: []string{strings.Repeat("g", keyqueues.MaxRequestBytes)}}, denied: clusterAction, err: kafkaproto.ErrInvalidRequest},
		} {
			rec.during(func(need permission) bool { return need == row.denied }, func() {
				got, code := b.keyQueues(row.request)
				mustBeCode(t, fmt.Sprint("row ", i), code, row.err)
				reported := len(got.Groups) == 1 && got.Groups["g"].State == keyqueues.Unknown
				if reported != (row.err == nil) || got.MayRead != (reported && row.denied != readTopic) {
					t.Errorf("row %d: %+v", i, got)
				}
			})
		}
	})
}

func TestResponseLimitsItsKeyQueues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var values []string
		for key := range keyqueues.MaxQueues + 20 {
			value := string([]byte{byte('0' + key)})
			values = append(values, value, value)
		}
		b := startOrdered(t, values...)
		b.share("anna").await()
		for limit, want := range map[int]int{0: 0, 3: 3, 1000: keyqueues.MaxQueues} {
			got, _ := b.keyQueues(keyqueues.Request{Groups: []string{"g", "g"}, Limit: limit})
			if a := got.Groups["g"]; len(a.Queues) != want || a.State != keyqueues.Open {
				t.Errorf("a limit of %d: %d queues, %s", limit, len(a.Queues), a.State)
			}
		}
	})
}

func TestKeyQueuesReportABarrier(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startWithUnreadable(t, 1, 0)
		b.setGroup("g", "share.ordering.mode", "key")
		b.share("anna").acquires("0: 0-0/1")
		if got, _ := b.keyQueues(keyqueues.Request{Groups: []string{"g"}}); got.Groups["g"].State != keyqueues.Barrier {
			t.Errorf("%+v", got)
		}
	})
}
