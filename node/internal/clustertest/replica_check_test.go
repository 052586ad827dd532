package clustertest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// replicaFixture is a cluster whose topics have one partition on the brokers 2, 3 and 1. Broker 1 never stops.
type replicaFixture struct {
	*healthCluster
	onCall onCall
}

func startReplicaFixture(t *testing.T, settings ...string) replicaFixture {
	c, o := startHealthCluster(t, append(settings, "balancer.mode=off", "auto.leader.rebalance.enable=false")...)
	return replicaFixture{c, o}
}

// create writes one batch for each key. The value is the offset.
func (f replicaFixture) create(topic, policy, keys string) {
	f.t.Helper()
	f.onCall.must("POST /v1/topics", fmt.Sprintf(`{"topic":%q,"replicaAssignment":"2:3:1","configs":{"cleanup.policy":%q}}`, topic, policy))
	c := client(f.t, f.nodes[1], kgo.DisableIdempotentWrite())
	for i, key := range keys {
		f.onCall.check(c.ProduceSync(f.t.Context(), &kgo.Record{Topic: topic, Key: []byte{byte(key)}, Value: fmt.Append(nil, i)}).FirstErr())
	}
}

// batchEdit returns the replacement of a batch, or nil.
type batchEdit func(kafkaproto.Batch) kafkaproto.Batch

func dropAt(offset kafkaproto.Offset) batchEdit {
	return func(b kafkaproto.Batch) kafkaproto.Batch {
		if b.BaseOffset() == offset {
			return nil
		}
		return b
	}
}

func changeAt(offset kafkaproto.Offset, value byte) batchEdit {
	return func(b kafkaproto.Batch) kafkaproto.Batch {
		if b.BaseOffset() == offset {
			b, _ = b.Patched(func(r kafkaproto.Record) { r.Value[0] = value })
		}
		return b
	}
}

// tamper rewrites topics on a stopped broker with valid checksums, and waits until it is in sync again.
func (f replicaFixture) tamper(broker int, edits map[string]batchEdit) {
	f.t.Helper()
	image := f.nodes[1].Quorum().Image()
	stopNode(f.t, f.nodes[broker])
	e := env.System()
	e.FS = f.disks[broker]
	dir, err := log.OpenDirectory(e, "data", int32(broker))
	f.onCall.check(err)
	engine, err := log.Open(log.Options{Directory: dir, Env: e})
	f.onCall.check(err)
	for name, edit := range edits {
		topic, _ := image.Topic(name)
		l, _ := engine.Log(kafkaproto.TopicPartition{Topic: topic.ID})
		f.onCall.check(rewriteLog(l, edit))
	}
	f.onCall.check(errors.Join(engine.Close(), dir.Close()))
	f.start(broker)
	await(f.t, "all replicas are in sync", f.nodes[1:], func(img *controller.Image) bool {
		return !slices.ContainsFunc(slices.Collect(img.Topics()), func(t *controller.Topic) bool { return len(t.Partitions[0].ISR) < 3 })
	})
}

func rewriteLog(l *log.Log, edit batchEdit) error {
	read, err := l.Read(log.ReadRequest{UpTo: l.Ends().Written, MaxBytes: 1 << 20})
	if err != nil {
		return err
	}
	rest, err := read.Append(nil)
	read.Release()
	var edited []byte
	for len(rest) > 0 && err == nil {
		var b kafkaproto.Batch
		b, rest, err = kafkaproto.NextBatch(rest)
		edited = append(edited, edit(b)...)
	}
	if err := errors.Join(err, l.Truncate(0)); err != nil {
		return err
	}
	written := make(chan error, 1)
	if _, err := l.Append(log.Append{Data: edited, Follower: true, Origin: log.OriginReplication, Done: func(err error) { written <- err }}); err != nil {
		return err
	}
	return <-written
}

// lead makes broker 2 the leader of all topics.
func (f replicaFixture) lead() {
	f.t.Helper()
	admin := adminOf(f.t, f.nodes[1])
	await(f.t, "broker 2 leads", f.nodes[1:], func(img *controller.Image) bool {
		_, _ = admin.ElectLeaders(f.t.Context(), kadm.ElectPreferredReplica, nil)
		return !slices.ContainsFunc(slices.Collect(img.Topics()), func(t *controller.Topic) bool { return t.Partitions[0].Leader != 2 })
	})
}

// expect runs the command, and looks for texts in its output. It returns the report.
func (f replicaFixture) expect(o operations.VerifyReplicasOptions, success bool, texts ...string) *operations.ReplicaReport {
	f.t.Helper()
	report, err := operations.VerifyReplicas(f.t.Context(), f.onCall.target, o)
	var out strings.Builder
	if report != nil {
		f.onCall.check(cli.WriteReplicaReport(&out, report))
	}
	fmt.Fprint(&out, err)
	if (err == nil) != success || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out.String(), text) }) {
		f.t.Fatalf("verify %+v:\n%s\nwant success = %v and %q", o, &out, success, texts)
	}
	return report
}

func TestVerifyFindsAndRepairsWrongReplicas(t *testing.T) {
	t.Parallel()
	for role, broker := range map[string]int{"leader": 2, "follower": 3} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				f := startReplicaFixture(t)
				edits := map[string]batchEdit{}
				for _, policy := range []string{"delete", "compact"} {
					edits[policy+"-missing"] = dropAt(2)
					edits[policy+"-changed"] = changeAt(2, 'x')
				}
				for topic := range edits {
					f.create(topic, strings.Split(topic, "-")[0], "abcab")
				}
				f.create("delete-overwritten", "delete", "abcab")
				f.create("compact-overwritten", "compact", "abcab")
				edits["delete-overwritten"] = dropAt(1)
				edits["compact-overwritten"] = dropAt(1)
				f.expect(operations.VerifyReplicasOptions{}, true, "6 consistent")

				f.tamper(broker, edits)
				f.lead()
				others := fmt.Sprint("present on brokers 1 and ", 5-broker)
				missing := fmt.Sprint(others, ", missing on broker ", broker)
				changed := fmt.Sprint(others, ", different on broker ", broker)
				f.expect(operations.VerifyReplicasOptions{}, false, "1 consistent, 0 repaired, 5 different",
					"delete-missing:0 different\n  the record at offset 2: "+missing, "compact-missing:0 different\n  the record at offset 2: "+missing,
					"delete-changed:0 different\n  the record at offset 2: "+changed, "compact-changed:0 different\n  the record at offset 2: "+changed,
					"delete-overwritten:0 different\n  the record at offset 1: "+missing)
				f.onCall.finds("replicas_differ offset 2: "+missing, "replicas_differ delete-overwritten:0")
				f.onCall.await("each partition is listed once", func(r *health.Report) bool { return len(r.Findings) > 0 && r.Findings[0].Count == 5 })

				f.expect(operations.VerifyReplicasOptions{Repair: true}, true, "1 consistent, 5 repaired", fmt.Sprint("replicated again on broker ", broker))
				f.onCall.clears()
				f.expect(operations.VerifyReplicasOptions{}, true, "6 consistent")
				f.lead()
				for _, topic := range []string{"delete-missing", "delete-changed", "compact-missing", "compact-changed"} {
					want := map[kafkaproto.Offset]string{0: "0", 1: "1", 2: "2", 3: "3", 4: "4"}
					testwait.Until(t, topic+" has its records", func() bool { return maps.Equal(values(t, leader(t, f.nodes[2], topic, 0)), want) })
				}
			})
		})
	}
}

func TestVerifyRepairsOnlyWithMajority(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startReplicaFixture(t)
		f.create("extra", "delete", "abcd")
		f.create("compact-extra", "compact", "abcd")
		f.create("three-versions", "delete", "abcd")
		f.create("two-wrong", "delete", "abcd")
		f.tamper(2, map[string]batchEdit{"extra": dropAt(1), "compact-extra": dropAt(1), "three-versions": changeAt(1, 'x'), "two-wrong": dropAt(1)})
		f.tamper(3, map[string]batchEdit{"extra": dropAt(1), "compact-extra": dropAt(1), "three-versions": changeAt(1, 'y'), "two-wrong": dropAt(2)})

		extra := "the record at offset 1: present on broker 1, missing on brokers 2 and 3\n"
		f.expect(operations.VerifyReplicasOptions{Repair: true}, false, "0 repaired, 4 different", "compact-extra:0 different\n  "+extra,
			"\nextra:0 different\n  "+extra, "add --discard-extra", "no majority of the 3 replicas agrees on offset 1", "no majority is intact")
		f.expect(operations.VerifyReplicasOptions{Topic: "extra"}, false, extra)
		f.expect(operations.VerifyReplicasOptions{Topic: "extra", Repair: true, DiscardExtra: true}, true, "1 repaired")
		f.expect(operations.VerifyReplicasOptions{Topic: "compact-extra", Repair: true, DiscardExtra: true}, true, "1 repaired")

		// The two remaining replicas are no majority if they disagree.
		stopNode(t, f.nodes[3])
		await(t, "broker 3 is out of sync", f.nodes[1:3], func(img *controller.Image) bool { return !img.Active(3) })
		f.expect(operations.VerifyReplicasOptions{Topic: "two-wrong", Repair: true}, false, "1 different", "broker 3 was not compared", "no majority")
		f.expect(operations.VerifyReplicasOptions{Topic: "extra"}, false, "1 incomplete", "broker 3 was not compared: it is not in the ISR")
		f.start(3)
		if findings := f.nodes[3].Monitor.LocalStatus(t.Context()).ReplicaFaults.Differing; len(findings) != 2 {
			t.Errorf("findings after a restart: %v", findings)
		}
	})
}

func TestBackgroundCheckReportsAndClearsDifferences(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startReplicaFixture(t, "replica.verify.interval.ms=100")
		f.create("orders", "delete", "abcd")
		f.tamper(3, map[string]batchEdit{"orders": changeAt(1, 'x')})
		f.onCall.finds("replicas_differ offset 1: present on brokers 1 and 2, different on broker 3")
		f.tamper(3, map[string]batchEdit{"orders": changeAt(1, '1')})
		f.onCall.clears()
	})
}

// The gap stands for a compacted copy, whose log has no trace of the compaction.
func TestVerifyRemembersFormerCompaction(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startReplicaFixture(t)
		f.create("orders", "compact", "abab")
		f.onCall.check(alterPolicy(f, "orders", "delete"))
		f.tamper(2, nil)
		f.tamper(3, map[string]batchEdit{"orders": dropAt(1)})
		f.reassign("orders", 2, 3)
		await(t, "only restarted brokers have replicas", f.nodes[1:], func(img *controller.Image) bool { return len(partitionOf(img, "orders").Replicas) == 2 })
		if report := f.expect(operations.VerifyReplicasOptions{}, true); !report.Partitions[0].Compacted {
			t.Errorf("got %+v, want a logical comparison", report)
		}
	})
}

func alterPolicy(f replicaFixture, topic, policy string) error {
	resp, err := adminOf(f.t, f.nodes[1]).AlterTopicConfigs(f.t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: &policy}}, topic)
	if err != nil {
		return err
	}
	return resp[0].Err
}

func TestVerifyFailsIfNothingIsCompared(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem())
		f := replicaFixture{&healthCluster{t: t}, o}
		createOrders(t, n)
		f.expect(operations.VerifyReplicasOptions{}, false, "nothing was compared")
		f.expect(operations.VerifyReplicasOptions{Topic: "missing"}, false, `topic "missing" does not exist`)
		f.expect(operations.VerifyReplicasOptions{Repair: true, DiscardExtra: true}, false, "requires --repair and a topic")
	})
}

func TestVerifyReportsTopicsHiddenByACLs(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		as := startWithACLUsers(t)
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "secret", NumPartitions: 1, ReplicationFactor: 1}}
		if resp, err := create.RequestWith(t.Context(), as["admin"]); err != nil || resp.Topics[0].ErrorCode != 0 {
			t.Fatal(resp, err)
		}
		for user, visible := range map[string]int{"admin": 1, "viewer": 0} {
			var plan consistency.Plan
			err := extension.Verify.Do(t.Context(), as[user], consistency.Request{Op: consistency.OpPlan}, &plan)
			if err != nil || len(plan.Topics) != visible || plan.Hidden != (visible == 0) {
				t.Errorf("plan for %s: %+v, %v", user, plan, err)
			}
		}
		for _, op := range []string{consistency.OpPlan, consistency.OpCheck} {
			err := extension.Verify.Do(t.Context(), as["viewer"], consistency.Request{Op: op, Topic: "secret"}, new(consistency.Result))
			if !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("%s of a hidden topic: %v", op, err)
			}
		}
	})
}

func (o onCall) verifier(name, result, detail string) {
	o.t.Helper()
	o.await([]string{name, result, detail}, func(r *health.Report) bool {
		return slices.ContainsFunc(r.Verifications, func(v health.Verification) bool {
			return v.Name == name && v.Result == result && strings.Contains(v.Detail, detail) && v.LastRun.IsZero() == (result == "never")
		})
	})
}

func TestHealthReportsWhichReplicasWereCompared(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		f := startReplicaFixture(t)
		f.create("good", "delete", "abc")
		f.create("bad", "delete", "abc")
		f.onCall.verifier("replicas", "never", "0 of 2")
		f.expect(operations.VerifyReplicasOptions{Topic: "good"}, true)
		f.onCall.verifier("replicas", "partial", "1 of 2")

		f.tamper(2, map[string]batchEdit{"bad": dropAt(1)})
		f.onCall.verifier("replicas", "partial", "1 of 2") // from the next leader
		f.lead()
		f.onCall.verifier("replicas", "partial", "1 of 2") // from the disk
		f.expect(operations.VerifyReplicasOptions{}, false)
		f.expect(operations.VerifyReplicasOptions{Topic: "good"}, true)
		onCallAt(t, f.nodes[3]).verifier("replicas", "failed", "different: 1")

		stopNode(t, f.nodes[2])
		f.expect(operations.VerifyReplicasOptions{}, false, "2 incomplete")
		f.onCall.verifier("replicas", "failed", "different: 1")
		_, err := adminOf(t, f.nodes[1]).DeleteTopic(t.Context(), "bad")
		f.onCall.check(err)
		f.onCall.verifier("replicas", "passed", "1 of 1")
	})
}
