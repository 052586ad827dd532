package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func TestUndelayedFetchNeedsDescribeConfigs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startBroker(t, func(s *brokerSetup) { s.authorizer = rec })
		b.createTopic("delayed", 1, "delivery.delay.ms=3600000")
		b.createTopic("ordinary", 1)
		c := b.dial()
		c.mustProduce("delayed", 0, "a")
		c.mustProduce("ordinary", 0, "a")
		for _, row := range []struct {
			topic          string
			tagged, denied bool
			records        int
			err            *kafkaproto.Error
		}{
			{topic: "delayed"},
			{topic: "delayed", tagged: true, records: 1},
			{topic: "delayed", tagged: true, denied: true, err: kafkaproto.ErrTopicAuthorizationFailed},
			{topic: "ordinary", tagged: true, denied: true, records: 1},
		} {
			req := fetchRequest(row.topic, 0, 0)
			req.Version = 12
			req.MaxWaitMillis = 0
			if row.tagged {
				req.UnknownTags.Set(kafkaproto.TagUndelayed, nil)
			}
			rec.during(func(need permission) bool { return row.denied && need == describeTopicConfigs }, func() {
				got := roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0]
				mustBeCode(t, row.topic, got.ErrorCode, row.err)
				if values := valuesIn(t, got.RecordBatches); len(values) != row.records {
					t.Errorf("%+v: got %q", row, values)
				}
			})
		}
	})
}

func TestListingBackoffsNeedsGroupAndTopicACLs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startBroker(t, func(s *brokerSetup) { s.authorizer = rec })
		b.createTopic("jobs", 1)
		c := b.dial()
		const valid = `{"group":"g","limit":1}`
		for _, row := range []struct {
			body   string
			denied permission
			err    *kafkaproto.Error
		}{
			{body: valid},
			{body: valid, denied: describeGroup, err: kafkaproto.ErrGroupAuthorizationFailed},
			{body: valid, denied: readTopic, err: kafkaproto.ErrTopicAuthorizationFailed},
			{body: `{"group":"g","limit":-1}`, err: kafkaproto.ErrInvalidRequest},
			{body: "{", err: kafkaproto.ErrInvalidRequest},
		} {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Timestamp = -1
			p.UnknownTags.Set(kafkaproto.TagBackoffs, []byte(row.body))
			req := kmsg.NewPtrListOffsetsRequest()
			req.Version = 7
			req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "jobs", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
			rec.during(func(need permission) bool { return need == row.denied }, func() {
				got := roundTrip[*kmsg.ListOffsetsResponse](c, req).Topics[0].Partitions[0]
				mustBeCode(t, row.body, got.ErrorCode, row.err)
				if kafkaproto.HasTag(&got.UnknownTags, kafkaproto.TagBackoffs) != (row.err == nil) {
					t.Errorf("%+v: got %+v", row, got)
				}
			})
		}
	})
}
