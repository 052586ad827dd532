package link_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func containsAll(got any, texts []string) (err error) {
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(got), text) {
			err = errors.Join(err, fmt.Errorf("no %q in %v", text, got))
		}
	}
	return err
}

// accepts repeats a command until it succeeds. Its response must have the texts.
func (c *cluster) accepts(r operations.LinkRequest, texts ...string) {
	c.t.Helper()
	var resp *operations.LinkAnswer
	testwait.NoError(c.t, func() (err error) {
		resp, err = c.command(r)
		return err
	})
	must(c.t, containsAll(resp, texts))
}

// rejects repeats a command until its error has the texts. It must never succeed.
func (c *cluster) rejects(r operations.LinkRequest, texts ...string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		resp, err := c.command(r)
		if err == nil {
			c.t.Fatalf("%s succeeded: %v", r.Op, resp)
		}
		return containsAll(err, texts)
	})
}

func (c *cluster) createTopics(names ...string) {
	c.t.Helper()
	created, err := c.admin.CreateTopics(c.context(), 1, 1, nil, names...)
	must(c.t, errors.Join(err, created.Error()))
}

func startWithAuthorizer(t *testing.T) *cluster {
	return startWith(t, embedded.Options{Config: map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",
	}})
}

func startMigration(t *testing.T) (source, standby *cluster) {
	source = startSource(t)
	standby = startCluster(t, 1)
	standby.linkTo(source, operations.LinkSettings{})
	return source, standby
}

var (
	switchLink = operations.LinkRequest{Op: "switch"}
	saveLink   = operations.LinkRequest{Op: "save"}
	deleteLink = operations.LinkRequest{Op: "delete"}
)

func TestEditsKeepModeAndOtherSettings(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	standby.accepts(operations.LinkRequest{Op: "create", Force: true, Source: source.access(), Settings: operations.LinkSettings{ExcludeTopics: "probe"}},
		"(standby)", "--exclude-topics changes from unset to probe")
	standby.accepts(operations.LinkRequest{Op: "alter", Changed: []string{"bandwidth"}, Settings: operations.LinkSettings{Bandwidth: 50_000}}, "(standby)")
	must(t, errors.Join(standby.describes("ExcludeTopics:probe"), standby.describes("Bandwidth:50000")))
	standby.produce(standby.client(), "a=redirected")
	source.awaitLog("a=redirected")

	standby.rejects(operations.LinkRequest{Op: "alter", Mode: "other"}, "--mode takes")
	standby.rejects(operations.LinkRequest{Op: "alter", Changed: []string{"readable"}}, "no setting")
	standby.accepts(operations.LinkRequest{Op: "alter", Mode: "readable"}, "from standby to readable", "twice", "only the ACLs of its mirrors")
	standby.accepts(operations.LinkRequest{Op: "create", Force: true, Source: source.access()}, "(readable)", "--bandwidth changes from 50000 to unset")
}

func TestStandbyExcludesTopicsAndKeepsACLs(t *testing.T) {
	t.Parallel()
	source := startWithAuthorizer(t)
	standby := startWithAuthorizer(t)
	source.createTopics(topic, "probe", "gone")
	acls := kadm.NewACLs().Topics("shop-").Groups("shop-").TransactionalIDs("shop-").ResourcePatternType(kadm.ACLPatternPrefixed).
		Allow("User:shop").AllowHosts("*").Operations(kadm.OpAll)
	_, err := source.admin.CreateACLs(t.Context(), acls)
	must(t, err)
	standby.accepts(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access(), Settings: operations.LinkSettings{ExcludeGroups: "probe"}})
	_, err = source.admin.DeleteTopic(t.Context(), "gone")
	must(t, err)

	exclude := operations.LinkRequest{Op: "alter", Changed: []string{"exclude-topics"}, Settings: operations.LinkSettings{ExcludeTopics: "probe|gone"}}
	standby.rejects(exclude, "--delete-mirrors")
	exclude.DeleteMirrors = true
	standby.rejects(exclude, "no longer has the topic of mirror gone")
	_, err = standby.admin.DeleteTopic(t.Context(), "gone")
	must(t, err)
	standby.accepts(exclude, "deleted: probe")
	standby.accepts(switchLink, "1 partitions")
	copied, err := standby.admin.DescribeACLs(t.Context(), acls)
	must(t, errors.Join(err, equal(len(copied), 3)))
	for _, filter := range copied {
		must(t, equal(len(filter.Described), 1))
	}
	must(t, source.local.ProduceSync(t.Context(), &kgo.Record{Topic: "probe"}).FirstErr())
	standby.accepts(deleteLink)
}

func TestDryRunListsAllObjections(t *testing.T) {
	t.Parallel()
	source := startWithAuthorizer(t)
	source.createTopics(topic)
	startSource(t).rejects(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access(), DryRun: true},
		"3 objections", "topics of its own", "exists here with other content", "has no authorizer")
}

func TestSwitchNamesGroupMembers(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	classic := source.client(kgo.ClientID("biller"), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics(topic))
	source.client(kgo.ClientID("worker"), kgo.ShareGroup("workers"), kgo.ConsumeTopics(topic))
	consumer := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	consumer.Group = "modern"
	consumer.MemberID = "member"
	consumer.RebalanceTimeoutMillis = 60_000
	consumer.SubscribedTopicNames = []string{topic}
	consumer.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	testwait.NoError(t, func() error {
		resp, err := consumer.RequestWith(t.Context(), source.local)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	streams := &kmsg.StreamsGroupHeartbeatRequest{
		Group: "counts", MemberID: "member", RebalanceTimeoutMillis: 60_000, ProcessID: new("process"),
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{},
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{},
	}
	testwait.NoError(t, func() error {
		resp, err := streams.RequestWith(t.Context(), source.local.SeedBrokers()[0])
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	want := []string{"group modern has members", "group counts has members", "biller at 127.0.0.1", "worker at 127.0.0.1"}
	for _, text := range want {
		standby.awaitRemaining(text)
	}
	standby.rejects(switchLink, want...)
	standby.accepts(operations.LinkRequest{Op: "switch", Force: true, DryRun: true}, "warning: group billing")

	classic.Close()
	standby.accepts(operations.LinkRequest{Op: "alter", Changed: []string{"exclude-groups"}, Settings: operations.LinkSettings{ExcludeGroups: "modern|counts|workers"}})
	standby.awaitRemaining("nothing remains")
	standby.accepts(switchLink)
	standby.rejects(switchLink, "is complete")
}

func (c *cluster) awaitRemaining(text string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		var out strings.Builder
		resp, err := c.command(operations.LinkRequest{Op: "describe"})
		if err == nil {
			err = cli.WriteLinkResponse(&out, resp)
		}
		_, remaining, _ := strings.Cut(out.String(), "before a switch: ")
		return errors.Join(err, containsAll(remaining, []string{text}))
	})
}

func TestSwitchNamesClientsWithoutMembership(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	standby.awaitDescribed("Partitions:1 Stalled:0")
	source.beginTransaction("a=1")
	standby.awaitRemaining("transactional id writer")
	standby.rejects(operations.LinkRequest{Op: "switch", IdleMillis: time.Hour.Milliseconds(), Force: true}, "--idle", "transactional id writer")

	ctx, cancel := context.WithCancel(t.Context())
	var committer sync.WaitGroup
	defer committer.Wait()
	defer cancel()
	committer.Go(func() {
		for at := int64(0); ctx.Err() == nil; at++ {
			_ = source.admin.CommitAllOffsets(ctx, "flink", offsetAt(at))
			time.Sleep(20 * time.Millisecond)
		}
	})
	testwait.NoError(t, func() error {
		_, err := standby.command(operations.LinkRequest{Op: "switch", DryRun: true})
		return containsAll(err, []string{"still committing offsets at the source (flink)"})
	})
}

func TestSwitchHandsOverDeletionsAndNamesOmittedConfigs(t *testing.T) {
	t.Parallel()
	source := startSource(t, "leader.replication.throttled.replicas=*")
	standby := startCluster(t, 2)
	source.produce(source.local, "a=1")
	source.commit("reset", 1)
	source.commit("kept", 1)
	source.setShareOffset("retired", 1)
	source.setShareOffset("workers", 1)
	standby.linkTo(source, operations.LinkSettings{})
	standby.accepts(operations.LinkRequest{Op: "switch", DryRun: true})
	standby.awaitOffset("reset", 1)
	deleted, err := source.admin.DeleteGroups(t.Context(), "reset", "retired")
	must(t, errors.Join(err, deleted.Error()))
	standby.accepts(operations.LinkRequest{Op: "switch", DryRun: true}, "of the groups reset, retired")
	standby.awaitOffset("reset", 1)
	standby.accepts(switchLink, "leader.replication.throttled.replicas of events is not copied")
	standby.awaitOffset("kept", 1)
	offsets, err := standby.admin.FetchOffsets(t.Context(), "reset")
	must(t, errors.Join(err, equal(len(offsets), 0)))
	groups, err := standby.admin.ListGroups(t.Context())
	must(t, errors.Join(err, equal(groups["retired"].Group+groups["workers"].Group, "workers")))
}

// importUsers returns the request for files of some age. Each word is NAME=SALT.
func importUsers(age time.Duration, words string) operations.LinkRequest {
	r := operations.LinkRequest{Op: "users", UsersAsOf: time.Now().Add(-age).UnixMilli()}
	for word := range strings.FieldsSeq(words) {
		name, salt, _ := strings.Cut(word, "=")
		key := fmt.Appendf(nil, "%32s", salt)
		r.Users = append(r.Users, operations.LinkUser{Name: name, Mechanism: 1, Iterations: 4096 + int32(len(salt)), Salt: []byte(salt), StoredKey: key, ServerKey: key})
	}
	return r
}

func TestSwitchRejectsStaleUsers(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby := startCluster(t, 1)
	standby.accepts(importUsers(0, "operator=x"))
	standby.linkTo(source, operations.LinkSettings{})
	source.accepts(importUsers(0, "kept=x rotated=newer added=x"))
	snapshot := importUsers(0, "kept=x rotated=old deleted=x")
	snapshot.UsersAsOf = 0
	standby.accepts(snapshot, "warning: a snapshot")
	standby.rejects(switchLink, "cannot log in here (added with", "still work here (deleted)", "changed at the source (rotated)", "unknown age")

	standby.accepts(importUsers(48*time.Hour, "kept=x rotated=newer added=x"), "deleted loses")
	standby.accepts(importUsers(0, "added=x operator=other"), "the source still has them", "operator keeps")
	standby.accepts(operations.LinkRequest{Op: "alter", Changed: []string{"replicas"}, Settings: operations.LinkSettings{Replicas: 1}})
	standby.rejects(switchLink, "passwords are 48h")
	standby.rejects(snapshot, "may be older")

	standby.accepts(importUsers(0, "kept=x rotated=newer added=x"))
	standby.accepts(switchLink, "later changes cannot be checked", "but not at the source (operator)")
	users, err := standby.admin.DescribeUserSCRAMs(t.Context())
	var got []string
	for name, u := range users {
		got = append(got, fmt.Sprint(name, "=", u.CredInfos[0].Iterations))
	}
	slices.Sort(got)
	must(t, errors.Join(err, equal(strings.Join(got, " "), "added=4097 kept=4097 operator=4097 rotated=4101")))
}

func TestLateWritesBlockDeletionUntilSaved(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	writer := source.beginTransaction("a=open")
	source.produce(source.local, "b=copied")
	standby.accepts(switchLink)
	source.produce(source.local, "c=late")
	standby.rejects(deleteLink, "late writes")
	standby.rejects(saveLink, "a transaction is open")
	must(t, writer.EndTransaction(t.Context(), kgo.TryCommit))
	must(t, writer.BeginTransaction())
	source.produce(writer, "d=aborted")
	must(t, writer.EndTransaction(t.Context(), kgo.TryAbort))
	source.createTopics("new")
	must(t, source.local.ProduceSync(t.Context(), &kgo.Record{Topic: "new", Key: []byte("e")}).FirstErr())

	standby.whileDown(func() {})
	standby.awaitDescribed("LateWrites:true")
	source.whileDown(func() { standby.rejects(deleteLink, "in events, new", "cannot check") })
	standby.accepts(operations.LinkRequest{Op: "save", DryRun: true}, "2 records of events-0")
	standby.rejects(deleteLink, "late writes")
	standby.accepts(saveLink)
	source.produce(source.local, "f=later")
	standby.rejects(deleteLink, "late writes")
	standby.accepts(saveLink, "1 records of events-0")
	must(t, errors.Join(standby.has(topic+".lost", true, "a=open c=late f=later"), standby.has("new.lost", true, "e")))
	standby.awaitCommitted("b=copied")
	standby.awaitDescribed("LateWrites:false")
	standby.accepts(deleteLink)
}

func TestLateWritesOfManyPartitionsAreSavedOnce(t *testing.T) {
	t.Parallel()
	const partitions = 40
	source, standby := startMigration(t)
	standby.accepts(switchLink)
	_, err := source.admin.CreateTopic(t.Context(), partitions, 1, nil, "wide")
	must(t, err)
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "wide", Partition: p})
	}
	must(t, source.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
	standby.rejects(deleteLink, "in wide:")
	standby.accepts(saveLink)
	ends, err := standby.admin.ListEndOffsets(t.Context(), "wide.lost")
	must(t, err)
	for p := range int32(partitions) {
		must(t, equal(ends["wide.lost"][p].Offset, 1))
	}
	standby.accepts(deleteLink)
}

func TestAbortsAndRetiredSourceDoNotBlockDeletion(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	first := source.beginTransaction("a=open")
	second := source.client(kgo.TransactionalID("second"))
	must(t, second.BeginTransaction())
	source.produce(second, "b=open")
	standby.accepts(switchLink)
	log := "a=open b=open"
	for _, writer := range []*kgo.Client{second, first} {
		must(t, writer.EndTransaction(t.Context(), kgo.TryAbort))
		log += " MARKER"
		source.awaitLog(log)
		standby.accepts(operations.LinkRequest{Op: "delete", DryRun: true})
	}
	must(t, source.Node(1).Stop(source.context()))
	standby.accepts(deleteLink, "warning: cannot check")
}

func TestRepeatedSaveReportsNoLossInSavedTopics(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	standby.accepts(switchLink)
	writer := source.beginTransaction("a=open")
	source.createTopics("new")
	must(t, source.local.ProduceSync(t.Context(), &kgo.Record{Topic: "new"}).FirstErr())
	standby.awaitDescribed("in events, new")
	standby.rejects(saveLink, "a transaction is open")
	must(t, writer.EndTransaction(t.Context(), kgo.TryCommit))
	source.awaitCommitted("a=open")
	resp, err := standby.command(saveLink)
	must(t, err)
	must(t, equal(strings.Contains(strings.Join(resp.Notes, " "), "warning"), false))
}

func TestExpiredLateWritesAreReported(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	standby.accepts(switchLink)
	source.produce(source.local, "a=late")
	_, err := source.admin.DeleteRecords(t.Context(), offsetAt(1))
	must(t, err)
	standby.rejects(deleteLink, "late writes")
	standby.accepts(operations.LinkRequest{Op: "save", DryRun: true}, "already deleted up to 1 late records")
	standby.accepts(operations.LinkRequest{Op: "delete", IgnoreLateWrites: true}, "warning:")
}

func TestLateWritesAreNotForgotten(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	standby.linkTo(source, operations.LinkSettings{ExcludeTopics: topic}) // its mirror stays
	standby.accepts(switchLink)
	standby.rejects(operations.LinkRequest{Op: "create", Force: true, Source: source.access()}, "topics that it watches")
	source.produce(source.local, "a=late")
	standby.awaitDescribed("LateWrites:true")
	_, err := source.admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	standby.rejects(deleteLink, "late writes")
	standby.accepts(saveLink, "gone from the source")
	standby.accepts(deleteLink)
}

func TestHiddenTopicsBlockSwitchAndDeletion(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Config: map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true",
	}})
	hide := func(name string) *kadm.ACLBuilder {
		acl := kadm.NewACLs().Topics(name).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:other").AllowHosts("*").Operations(kadm.OpAll)
		_, err := source.admin.CreateACLs(t.Context(), acl)
		must(t, err)
		return acl
	}
	source.createTopics(topic, "payroll")
	must(t, source.local.ProduceSync(t.Context(), &kgo.Record{Topic: "payroll"}).FirstErr())
	hide("payroll")
	standby := startWithAuthorizer(t)
	standby.accepts(operations.LinkRequest{Op: "create", Mode: "standby", Source: source.access()}, "not copied (payroll)")
	standby.rejects(switchLink, "not copied (payroll)")
	standby.accepts(operations.LinkRequest{Op: "alter", Changed: []string{"exclude-topics"}, Settings: operations.LinkSettings{ExcludeTopics: "payroll"}})
	standby.accepts(switchLink)

	acl := hide(topic)
	standby.rejects(deleteLink, "--operation Read --topic events")
	_, err := source.admin.DeleteACLs(t.Context(), acl)
	must(t, err)
	standby.accepts(deleteLink)
}

func TestNewLinkNeedsAMode(t *testing.T) {
	t.Parallel()
	source, c := startSource(t), startCluster(t, 1)
	for _, settings := range []operations.LinkSettings{{}, {Topics: topic}} {
		c.rejects(operations.LinkRequest{Op: "create", Source: source.access(), Settings: settings, Force: true}, "--mode readable:", "--mode standby:", "--mode forwarding:", "--back ADDRESS:")
	}
}
