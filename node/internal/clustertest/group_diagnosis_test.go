package clustertest

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// diagnoses returns the diagnosis of each group, as `group list` shows it.
func (o onCall) diagnoses() map[string]*diagnosis.Diagnosis {
	list, _ := operations.ListGroups(o.t.Context(), o.target, operations.ListGroupsOptions{}) // a stopped broker fails
	list.AddDetails(o.t.Context(), o.target)
	found := map[string]*diagnosis.Diagnosis{}
	for _, g := range list {
		found[g.Group] = g.Diagnosis
	}
	return found
}

// awaitDiagnoses waits until all groups have their states at once. No other group may have a warning meanwhile.
func (o onCall) awaitDiagnoses(within time.Duration, want map[string]diagnosis.State) map[string]*diagnosis.Diagnosis {
	o.t.Helper()
	for deadline := time.Now().Add(within); ; time.Sleep(5 * time.Second) {
		found, missing := o.diagnoses(), len(want)
		for group, d := range found {
			switch {
			case d == nil:
			case d.State == want[group]:
				missing--
			case d.Warning && want[group] != diagnosis.Stuck:
				o.t.Fatalf("group %s has the warning %s", group, d.Headline())
			}
		}
		if missing == 0 {
			return found
		}
		if time.Now().After(deadline) {
			text, _ := json.Marshal(found)
			o.t.Fatalf("got %s, want %v", text, want)
		}
	}
}

// member starts a consumer that commits only if the test does.
func member(t *testing.T, n *Node, group, topic string, options ...kgo.Opt) *kgo.Client {
	return client(t, n, append(options, kgo.ClientID(group+"-app"), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
}

func TestMovedCoordinatorReportsNothingFalse(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t, "offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0")
		o.must("POST /v1/topics", `{"topic":"orders","replicaAssignment":"2:3:1"}`)
		produce(t, client(t, c.nodes[1]), "orders", "good", "poison")
		healthy := member(t, c.nodes[1], "healthy", "orders")
		o.check(healthy.CommitRecords(t.Context(), healthy.PollFetches(t.Context()).Records()...))
		want := map[string]diagnosis.State{"healthy": diagnosis.Current, "latest": diagnosis.NotCommitting}
		member(t, c.nodes[1], "latest", "orders", kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd()))
		for _, group := range []string{"a", "b", "c"} { // one in each partition of __consumer_offsets
			want[group] = diagnosis.Stuck
			o.must("PATCH /v1/configs/group/"+group, `{"set":{"lag.objective.ms":"60000"}}`)
			consumer := member(t, c.nodes[1], group, "orders")
			o.check(consumer.CommitRecords(t.Context(), consumer.PollFetches(t.Context()).Records()[0]))
			consumer.PauseFetchTopics("orders")
		}
		found := o.awaitDiagnoses(2*time.Minute, want)
		for _, group := range []string{"a", "b", "c"} {
			if at := found[group].Partitions; len(at) != 1 || at[0].Offset != 1 || at[0].ClientID != group+"-app" || at[0].Host == "" {
				t.Errorf("group %s is stuck at %+v", group, at)
			}
		}
		o.finds(`group_lagging orders:0 at offset 1, client "b-app" on`)

		offsets, _ := c.nodes[1].Quorum().Image().Topic(kafkaproto.OffsetsTopic)
		moved := max(offsets.Partitions[0].Leader, offsets.Partitions[1].Leader, offsets.Partitions[2].Leader)
		if moved == 1 {
			t.Fatal("node 1 coordinates all groups")
		}
		stopNode(t, c.nodes[moved])
		for range 10 {
			for group, d := range o.diagnoses() {
				if d != nil && d.State == diagnosis.Current && want[group] != diagnosis.Current {
					t.Fatalf("after the move, group %s is %s", group, d.Headline())
				}
			}
			time.Sleep(time.Second)
		}
		found = o.awaitDiagnoses(90*time.Second, want)
		for _, group := range []string{"a", "b", "c"} {
			if !found[group].Warning {
				t.Errorf("group %s has not got its warning back: %s", group, found[group].Headline())
			}
		}
	})
}

func TestFetchesDistinguishStuckMembersFromThoseThatDoNotCommit(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t, "admin.listener=127.0.0.1:0")
		o := onCallAt(t, g.nodes[1])
		producer := g.client()
		send := func() {
			o.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr())
		}
		send()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		want := map[string]diagnosis.State{}
		poll := func(name string, state diagnosis.State, handle func(*kgo.Client, *kgo.Record), options ...kgo.Opt) {
			forwarded := name + "-gateway"
			for group, consumer := range map[string]*kgo.Client{
				name:      member(t, g.nodes[1], name, "orders", options...),
				forwarded: g.client(append(options, kgo.ClientID(forwarded), kgo.ConsumerGroup(forwarded), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...),
			} {
				want[group] = state
				running.Go(func() {
					for ctx.Err() == nil {
						consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { handle(consumer, r) })
					}
				})
			}
		}
		poll("never-commits", diagnosis.NotCommitting, func(*kgo.Client, *kgo.Record) {})
		poll("last-offset", diagnosis.NotCommitting, func(consumer *kgo.Client, r *kgo.Record) {
			_ = consumer.CommitRecords(ctx, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset - 1}) // the lag is checked below
		})
		commitAt := func(consumer *kgo.Client, r *kgo.Record) {
			_ = consumer.CommitRecords(ctx, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: -1}) // without it, the state is unknown
		}
		poll("pauses", diagnosis.Stuck, func(consumer *kgo.Client, r *kgo.Record) {
			commitAt(consumer, r)
			consumer.PauseFetchTopics(r.Topic)
		})
		poll("seeks", diagnosis.Stuck, func(consumer *kgo.Client, r *kgo.Record) {
			commitAt(consumer, r)
			time.Sleep(time.Second)
			consumer.SetOffsets(map[string]map[int32]kgo.EpochOffset{r.Topic: {r.Partition: {Epoch: -1}}})
		})
		time.Sleep(45 * time.Second)
		send()
		o.awaitDiagnoses(2*time.Minute, want)
		time.Sleep(time.Minute)
		o.awaitDiagnoses(0, want)
		o.expect("GET /v1/groups/last-offset", "", 200, `"totalLag":1`)
	})
}

func TestGroupListShowsTheLatestTimeLag(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem())
		createOrders(t, n)
		produce(t, client(t, n), "orders", "one")
		commitAll(t, adminOf(t, n), 0, "billing")
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(2*time.Minute + 5*time.Second)))
		if page := o.must("GET /groups", ""); strings.Contains(page, ">0 s<") {
			t.Fatalf("the group has no time lag: %s", page)
		}
		commitAll(t, adminOf(t, n), 1, "billing")
		time.Sleep(20 * time.Second)
		o.expect("GET /groups", "", 200, ">0 s<")
	})
}

func TestDiagnosisOfEachKindOfGroup(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem(), "group.initial.rebalance.delay.ms=0")
		for _, topic := range []string{"orders", "previous", "aborted"} {
			o.must("POST /v1/topics", fmt.Sprintf(`{"topic":%q}`, topic))
			produce(t, client(t, n), topic, "one")
		}
		aborting := client(t, n, kgo.TransactionalID("tx"))
		o.check(aborting.BeginTransaction())
		o.check(aborting.ProduceSync(t.Context(), &kgo.Record{Topic: "aborted"}).FirstErr())
		o.check(aborting.EndTransaction(t.Context(), kgo.TryAbort))
		var previous kadm.Offsets
		previous.AddOffset("previous", 0, 1, -1)
		for _, group := range []string{"moved", "batch"} {
			o.check(adminOf(t, n).CommitAllOffsets(t.Context(), group, previous))
		}
		members := map[string]*kgo.Client{}
		for group, topic := range map[string]string{"moved": "orders", "aborted": "aborted"} {
			c := member(t, n, group, topic, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			members[group] = c
			o.check(c.CommitRecords(t.Context(), c.PollFetches(t.Context()).Records()...))
		}
		member(t, n, "next-generation", "orders", kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())).PauseFetchTopics("orders")
		o.must("PATCH /v1/configs/group/next-generation", `{"set":{"lag.objective.ms":"30000"}}`)
		o.must("PATCH /v1/configs/broker", `{"set":{"group.lag.objective.ms":"45000"}}`)
		o.must("PATCH /v1/configs/group/queue", `{"set":{"share.auto.offset.reset":"earliest","share.record.lock.duration.ms":"60000"}}`)
		client(t, n, kgo.ShareGroup("queue"), kgo.ConsumeTopics("orders")).PollFetches(t.Context())
		time.Sleep(20 * time.Second)
		produce(t, client(t, n), "orders", "two")
		moved := members["moved"]
		o.check(moved.CommitRecords(t.Context(), moved.PollFetches(t.Context()).Records()...))

		o.awaitDiagnoses(2*time.Minute, map[string]diagnosis.State{
			"moved": diagnosis.UnusedOffsets, "batch": diagnosis.NoMembers, "aborted": diagnosis.Current, "next-generation": diagnosis.Stuck, "queue": diagnosis.Stuck,
		})
		o.finds("group_offsets_unused moved: previous", "group_lagging next-generation: stuck: ≥ 1 unread record")
		o.expect("GET /v1/groups/queue", "", 200, `"shared":true`)
		o.expect("GET /v1/groups/moved", "", 200, `"allPartitions":[{"topic":"orders","partition":0,"offset":2,"records":0`)
		o.probes("/metrics", true, `streambus_group_diagnosis{group="queue",state="stuck",severity="warning"} 1`)
		o.probes("/metrics", true, `streambus_group_uncommitted_partitions{group="next-generation",topic="orders"} 1`)
		o.expect("GET /v1/groups/aborted", "", 200, `"totalLag":0`)
		o.expect("GET /v1/groups/next-generation", "", 200, `"type":"consumer"`)
		o.expect("GET /group?name=next-generation", "", 200, "nothing is committed in 1 partition")
		o.expect("GET /group?name=queue", "", 200, `href="/topics/orders/records/0/0"`)
		if page := o.must("GET /group?name=next-generation", ""); !strings.Contains(page, "Time lag") || strings.Contains(page, ">0 s<") {
			t.Errorf("want an unknown time lag without a commit: %s", page)
		}
		described, err := operations.DescribeGroups(t.Context(), o.target, operations.DescribeGroupsOptions{All: true, View: operations.GroupOffsets})
		o.check(err)
		var text strings.Builder
		o.check(cli.WriteGroupDescriptions(&text, described))
		for _, command := range []string{"streambus consume orders --partition 0 --offset 0 --count 1", "streambus group delete-offsets moved --topic=previous"} {
			if !strings.Contains(text.String(), command) {
				t.Errorf("group describe lacks %q:\n%s", command, &text)
			}
		}

		o.expect("GET /group?name=moved", "", 200, `href="/group:delete-offsets?name=moved&amp;topic=previous"`)
		o.expect("GET /group:delete-offsets?name=moved&topic=orders", "", 400, "stop them first")
		o.expect("GET /group:delete-offsets?name=moved&topic=aborted", "", 400, "has no offsets")
		o.expect("GET /group:delete-offsets?name=moved&topic=previous", "", 200, "Delete 1 offset")
		o.expect("GET /v1/groups/moved", "", 200, `"topic":"previous"`)
		o.confirm("/group:delete-offsets", "name", "moved", "topic", "previous")
		o.expect("GET /v1/groups/moved", "", 200, `"committed":2`)
		o.expect("GET /v1/groups/moved", "", 200, `"state":"current"`)
	})
}

func TestDiagnosisNamesTheCause(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem(), "group.initial.rebalance.delay.ms=0")
		for _, name := range []string{"blocked", "throttled", "expired"} { // a group and its topic
			o.must("POST /v1/topics", fmt.Sprintf(`{"topic":%q}`, name))
			var start kadm.Offsets
			start.AddOffset(name, 0, 0, -1)
			o.check(adminOf(t, n).CommitAllOffsets(t.Context(), name, start))
		}
		open := client(t, n, kgo.TransactionalID("other-team"), kgo.TransactionTimeout(10*time.Minute))
		o.check(open.BeginTransaction())
		o.check(open.ProduceSync(t.Context(), &kgo.Record{Topic: "blocked"}).FirstErr())
		member(t, n, "blocked", "blocked", kgo.FetchIsolationLevel(kgo.ReadCommitted()))

		_, err := adminOf(t, n).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("throttled-app")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 10}},
		}})
		o.check(err)
		produce(t, client(t, n), "throttled", strings.Repeat(rand.Text(), 100))
		member(t, n, "throttled", "throttled")

		produce(t, client(t, n), "expired", "one", "two", "three")
		var deleted kadm.Offsets
		deleted.AddOffset("expired", 0, 2, -1)
		_, err = adminOf(t, n).DeleteRecords(t.Context(), deleted)
		o.check(err)

		time.Sleep(90 * time.Second)
		list, _ := operations.ListGroups(t.Context(), o.target, operations.ListGroupsOptions{})
		list.AddDetails(t.Context(), o.target)
		var text strings.Builder
		o.check(cli.WriteGroupList(&text, list))
		for _, want := range []string{`blocked .* stuck: .*behind the open transaction "other-team"`, `throttled .*"throttled-app" .*THROTTLED.*consumer_byte_rate`,
			`expired .* 3 +WARNING no members: .*2 offsets deleted unread`} {
			if !regexp.MustCompile(want).MatchString(text.String()) {
				t.Errorf("group list has no match of %s:\n%s", want, &text)
			}
		}
		o.expect("GET /group?name=blocked", "", 200, "other-team")
		o.check(open.EndTransaction(t.Context(), kgo.TryAbort))
		time.Sleep(10 * time.Second)
		if d := o.diagnoses()["blocked"]; d.State != diagnosis.Current {
			t.Errorf("after the abort: %s", d.Headline())
		}
	})
}

func TestLagIsNoOlderThanItsArrival(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem())
		createOrders(t, n)
		commitAll(t, adminOf(t, n), 0, "billing")
		s := n.NewLagSampler()
		s.Take(t.Context())
		old := &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-24 * time.Hour)}
		if err := client(t, n).ProduceSync(t.Context(), old).FirstErr(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		s.Take(t.Context())
		records, age, _, _ := s.Last().Group("billing").Topics[0].Sum(time.Now())
		if records != 1 || age < 10*time.Second || age > time.Minute {
			t.Errorf("%d records that are %s old", records, age)
		}
	})
}
