package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestSampledValidationExcludesConfigsThatNeedEveryRecord(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "log.message.validation=sampled", "schema.registry.listener=127.0.0.1:0")
		const sampled = `"message.validation":"sampled"`
		for i, other := range []string{`"cleanup.policy":"compact"`, `"confluent.key.schema.validation":"true"`, `"max.decompressed.message.bytes":"1000"`} {
			u.expect("POST /v1/topics", `{"topic":"both","configs":{`+sampled+`,`+other+`}}`, 400, "cannot be combined")
			for j, order := range [][2]string{{sampled, other}, {other, sampled}} {
				topic := fmt.Sprintf("t%d-%d", i, j)
				u.must("POST /v1/topics", `{"topic":"`+topic+`","configs":{`+order[0]+`}}`)
				u.expect("PATCH /v1/topics/"+topic, `{"configs":{`+order[1]+`}}`, 400, "cannot be combined")
			}
		}
		u.expect("POST /v1/topics", `{"topic":"both","configs":{`+sampled+`,"diskless.enable":"true"}}`, 400, "diskless topic cannot have")
	})
}

// produceBatch sends a batch as it is.
func produceBatch(t *testing.T, n *Node, c *kgo.Client, topic string, batch []byte) error {
	t.Helper()
	found, _ := n.Quorum().Image().Topic(topic)
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, TopicID: found.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}
	resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// storeUnvalidated returns a new topic with a good batch, the bad one, and another good one, a millisecond apart around a time.
func storeUnvalidated(t *testing.T, n *Node, u apiUser, name string, at int64, bad []byte) string {
	t.Helper()
	for attempt := range 10 { // one in a hundred is in the sample
		c, topic := client(t, n), fmt.Sprint(strings.ReplaceAll(name, " ", "-"), attempt)
		u.must("POST /v1/topics", `{"topic":"`+topic+`","configs":{"message.validation":"sampled"}}`)
		good := badbatch.Good(at - 1)
		var err error
		for range 100 {
			err = errors.Join(err, produceBatch(t, n, c, "probation", good))
		}
		if err = errors.Join(err, produceBatch(t, n, c, topic, good)); err != nil {
			t.Fatal(err)
		}
		failures := n.Partitions.Summary().SamplingFailures
		if produceBatch(t, n, c, topic, bad) == nil && produceBatch(t, n, c, topic, badbatch.Good(at+1)) == nil && n.Partitions.Summary().SamplingFailures == failures {
			return topic
		}
	}
	t.Fatal("the batch is always validated")
	return ""
}

func TestShareGroupSuspendsSampling(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"probation","configs":{"message.validation":"sampled"}}`)
		at := time.Now().UnixMilli()
		garbage := badbatch.Unreadable(at)["garbage"]
		topic := storeUnvalidated(t, n, u, "jobs", at, garbage)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		client(t, n, kgo.ShareGroup("workers"), kgo.ConsumeTopics(topic)).PollFetches(ctx)

		c := client(t, n)
		for range 100 {
			if err := produceBatch(t, n, c, topic, badbatch.Good(at)); err != nil {
				t.Fatal(err)
			}
		}
		if produceBatch(t, n, c, topic, garbage) == nil {
			t.Error("an unreadable batch was stored")
		}
	})
}

func TestShareGroupGetsTheRecordsAroundAnUnreadableBatch(t *testing.T) {
	t.Parallel()
	const removed = `{"deleteConfigs":["message.validation"]}`
	t.Run("full validation", func(t *testing.T) { checkSharingAfterUnreadable(t, `{"configs":{"message.validation":"full"}}`, "") })
	t.Run("setting removed", func(t *testing.T) { checkSharingAfterUnreadable(t, removed, "") })
	t.Run("backoff", func(t *testing.T) { checkSharingAfterUnreadable(t, removed, `,"share.redelivery.backoff.ms":"1000"`) })
	t.Run("record limit", func(t *testing.T) {
		checkSharingAfterUnreadable(t, removed, "", kgo.ShareMaxRecords(5), kgo.ShareMaxRecordsStrict())
	})
}

func checkSharingAfterUnreadable(t *testing.T, topicChange, groupConfigs string, opts ...kgo.Opt) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"probation","configs":{"message.validation":"sampled"}}`)
		at := time.Now().UnixMilli()
		all := badbatch.Unreadable(at)
		all["shifted"] = badbatch.Shifted(at)
		for name, bad := range all {
			topic := storeUnvalidated(t, n, u, name, at, bad)
			u.must("PATCH /v1/topics/"+topic, topicChange)
			u.must("POST /v1/topics", `{"topic":"dlq.`+topic+`","configs":{"errors.deadletterqueue.group.enable":"true"}}`)
			u.must("PATCH /v1/configs/group/"+topic, `{"set":{"errors.deadletterqueue.topic.name":"dlq.`+topic+`",
				"share.auto.offset.reset":"earliest","share.delivery.count.limit":"2"`+groupConfigs+`}}`)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			member := client(t, n, append(opts, kgo.ShareGroup(topic), kgo.ConsumeTopics(topic))...)
			good := map[int64]bool{}
			for len(good) < 2*badbatch.Offsets && ctx.Err() == nil {
				fetches := member.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
				for _, r := range fetches.Records() {
					if string(r.Value) != "good" || r.DeliveryCount() != 1 {
						t.Errorf("%s: delivery %d of offset %d has %q", name, r.DeliveryCount(), r.Offset, r.Value)
					}
					good[r.Offset] = true
				}
			}
			if ctx.Err() != nil {
				t.Errorf("%s: received only the offsets %v", name, good)
			}
			cancel()
			testwait.Until(t, name+" has a dead letter for each offset", func() bool {
				return strings.Count(u.must("GET /v1/topics/dlq."+topic+"/records?from=0", ""), "malformed batch") == badbatch.Offsets
			})
		}
	})
}

func TestReadersSurviveUnvalidatedBatches(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"probation","configs":{"message.validation":"sampled"}}`)
		now := time.Now().UnixMilli()
		all := badbatch.Unreadable(now)
		if !testing.Short() {
			all["bomb"] = badbatch.Bomb(now)
		}
		var topic string
		for name, bad := range all {
			topic = storeUnvalidated(t, n, u, name, now, bad)
			listed, err := adminOf(t, n).ListOffsetsAfterMilli(t.Context(), now, topic)
			if at, _ := listed.Lookup(topic, 0); err != nil || at.Err != nil || at.Offset != 3 {
				t.Errorf("%s: the search by time found %+v, %v", name, at, err)
			}
			for query, want := range map[string]int{"from=0": 3, "from=0&filter=o": 3, "from=3": 0} {
				resp := u.open("GET /v1/topics/"+topic+"/records?"+query, nil)
				text, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				reported := strings.Contains(string(text), "offsets 3 to 5") || strings.Contains(string(text), "INVALID_RECORD")
				if strings.Count(string(text), `"good"`) != want || strings.Contains(string(text), `"bad"`) || !reported {
					t.Errorf("%s, %s: %s", name, query, text)
				}
			}
			if text := u.must("GET /v1/topics/"+topic+"/records?from=6", ""); strings.Count(text, `"good"`) != 3 {
				t.Errorf("after %s: %s", name, text)
			}
		}
		if err := produceBatch(t, n, client(t, n), topic, all["garbage"]); !errors.Is(err, kerr.InvalidRecord) {
			t.Errorf("the first batch of a connection: %v", err)
		}
		checkRestoreReportsGap(t, n, topic)
	})
}

// checkRestoreReportsGap backs up a node, and reads the topic of storeUnvalidated from the backup.
func checkRestoreReportsGap(t *testing.T, n *Node, name string) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store := objstore.NewMem(env.System().Clock).Store("", objstore.Options{Env: env.System(), Attempts: 1})
	round, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	backup.NewWriter(backup.Options{
		Env: env.System(), Store: store, NodeID: n.ID, Partitions: n.Partitions, Image: n.Quorum().Image, Leads: func() bool { return true },
		Interval: 50 * time.Millisecond, Whole: time.Hour, Keep: time.Hour, Events: backup.Events{Done: func(time.Time, int64) { stop() }},
	}).Run(round)
	catalog, err := backup.Open(t.Context(), store, backup.Selection{Cluster: n.Quorum().Image().ClusterID()}, nil)
	check(err)
	point, err := catalog.Point(t.Context(), time.Time{})
	check(err)
	for _, accept := range []bool{false, true} {
		topic, err := catalog.Topic(point, name)
		check(err)
		topic.AcceptGaps = accept
		var last kafkaproto.Offset
		err = topic.Read(t.Context(), env.System(), t.TempDir(), func(_ int32, r kafkaproto.Record) error {
			last = r.Offset
			return nil
		})
		if !accept && !errors.Is(err, backup.ErrGaps) || accept && (err != nil || last != 8 || !strings.Contains(fmt.Sprint(topic.Gaps), "offsets 3 to 5")) {
			t.Errorf("with AcceptGaps %v: read up to %d, %v; gaps %q", accept, last, err, topic.Gaps)
		}
	}
}
