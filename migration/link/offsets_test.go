package link_test

// A link overwrites only the offsets that it has written, in both directions.

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
)

func TestReadableLinkKeepsTheCommitsOfLocalConsumers(t *testing.T) {
	t.Parallel()
	source, mirror := startSource(t), startCluster(t, 1)
	source.produce(source.local, numbered(0, 10))
	source.commit("both", 1)
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitOffset("both", 1)
	mirror.commit("both", 2)
	mirror.whileDown(func() {
		source.commit("both", 9)
		source.commit("other", 9)
	})
	mirror.awaitOffset("other", 9)
	mirror.awaitDescribed("ConflictingGroups:[both]")
	mirror.awaitOffset("both", 2)

	_, err := mirror.admin.DeleteGroup(t.Context(), "both")
	must(t, err)
	mirror.awaitOffset("both", 9)
	mirror.awaitDescribed("ConflictingGroups:[]")
}

func TestCommitAtAStandbyStaysUntilItsGroupIsDeleted(t *testing.T) {
	t.Parallel()
	source, standby := startMigration(t)
	source.produce(source.local, "a=1 b=2")
	source.commit("readers", 1)
	standby.awaitOffset("readers", 1)
	standby.commit("readers", 0)
	source.commit("readers", 2)
	standby.awaitDescribed("ConflictingGroups:[readers]")
	_, err := standby.admin.DeleteGroup(t.Context(), "readers")
	must(t, err)
	standby.switchover()
	standby.awaitOffset("readers", 2)
}

func TestReadableLinkKeepsTheStartOffsetOfALocalShareGroup(t *testing.T) {
	t.Parallel()
	source, mirror := startSource(t), startCluster(t, 1)
	source.produce(source.local, numbered(0, 10))
	mirror.linkTo(source, operations.LinkSettings{Readable: true})
	mirror.awaitLog(numbered(0, 10))
	mirror.setShareOffset("workers", 1)
	for _, epoch := range []int32{0, -1} {
		heartbeat := &kmsg.ShareGroupHeartbeatRequest{GroupID: "workers", MemberID: "member", MemberEpoch: epoch, SubscribedTopicNames: []string{topic}}
		resp, err := heartbeat.RequestWith(t.Context(), mirror.local)
		must(t, err)
		must(t, kerr.ErrorForCode(resp.ErrorCode))
	}
	source.setShareOffset("workers", 9)
	mirror.awaitDescribed("ConflictingGroups:[workers]")
	must(t, equal(mirror.shareStart("workers"), 1))
}

func TestCopyKeepsTheCommitsOfConsumersAtTheSource(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	source.produce(source.local, numbered(0, 10))
	for _, group := range []string{"early", "nightly", "both", "rewound"} {
		source.commit(group, 3)
	}
	c, _ := startSwitched(source, embedded.Options{})
	source.commit("early", 5) // before the copy
	c.commit("rewound", 1)
	c.startCopying()
	source.awaitOffset("rewound", 1)
	source.commit("nightly", 6)
	source.commit("both", 7)
	c.whileDown(func() {})
	c.commit("both", 4)
	c.awaitDescribed("ConflictingGroups:[both early nightly]")
	c.objectsToBack("does not overwrite the offsets of both, which")
	source.awaitOffset("both", 7)

	_, err := source.admin.DeleteGroup(t.Context(), "both")
	must(t, err)
	c.back(operations.LinkRequest{}, "keep their offsets there: early, nightly")
	for group, at := range map[string]int64{"early": 5, "nightly": 6, "both": 4, "rewound": 1} {
		source.awaitOffset(group, at)
	}
}

func TestReturnObjectsToACommitAtTheSourceAfterACopiedOne(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	source.produce(source.local, numbered(0, 10))
	source.commit("both", 3)
	c, _ := startSwitched(source, embedded.Options{})
	c.commit("both", 8)
	c.startCopying()
	source.awaitOffset("both", 8)
	source.commit("both", 4)
	c.objectsToBack("does not overwrite the offsets of both, which")
}

func TestReturnRecreatesNoGroupWhoseOffsetsItCannotRestore(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Config: map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true",
	}})
	source.createTopics(topic, "stayed")
	heartbeat := source.joinAlone()
	send[kmsg.Response](source, &kmsg.LeaveGroupRequest{Group: "readers", MemberID: heartbeat.MemberID})
	offsets := offsetAt(0)
	offsets.AddOffset("stayed", 0, 7, -1)
	must(t, source.admin.CommitAllOffsets(t.Context(), "readers", offsets))
	c := startCluster(t, 1)
	c.linkTo(source, operations.LinkSettings{ExcludeTopics: "stayed", Skip: []string{"acls"}})
	c.switchover()

	source.addACL(allowRead("resident", "stayed")) // which ends the default for the link's user
	c.objectsToBack("--operation Describe --topic '*'")
	source.addACL(allowRead("ANONYMOUS", "stayed").Operations(kadm.OpWrite))
	c.objectsToBack("--operation Read --topic stayed")
	c.produce(c.local, "accepted=1")
	source.addACL(allowRead("ANONYMOUS", "stayed"))
	c.back(operations.LinkRequest{})
	stored, err := source.admin.FetchOffsets(t.Context(), "readers")
	must(t, errors.Join(err, equal(stored["stayed"][0].At, 7)))
}

// The offsets of a classic group that has had members expire by the time at which the last one left.
func TestReturnedOffsetsAgeFromTheReturn(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	source.createTopics("retired")
	heartbeat := source.joinAlone()
	send[kmsg.Response](source, &kmsg.LeaveGroupRequest{Group: "readers", MemberID: heartbeat.MemberID})
	offsets := offsetAt(0)
	offsets.AddOffset("retired", 0, 7, -1)
	must(t, source.admin.CommitAllOffsets(t.Context(), "readers", offsets))
	c, _ := startSwitched(source, embedded.Options{})
	_, err := c.admin.DeleteTopic(t.Context(), "retired")
	must(t, err)
	c.commit("readers", 1)
	c.back(operations.LinkRequest{})

	listed, err := source.admin.ListGroups(t.Context())
	must(t, errors.Join(err, equal(listed["readers"].ProtocolType, "")))
	stored, err := source.admin.FetchOffsets(t.Context(), "readers")
	must(t, errors.Join(err, equal(stored[topic][0].At, 1), equal(stored["retired"][0].At, 7)))
}

func TestCancelRestoresTheOffsetsOfAGroupThatTheReturnHasDeleted(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Config: map[string]string{"offset.metadata.max.bytes": "10"}})
	source.createTopics(topic, "retired")
	heartbeat := source.joinAlone()
	send[kmsg.Response](source, &kmsg.LeaveGroupRequest{Group: "readers", MemberID: heartbeat.MemberID})
	offsets := offsetAt(0)
	offsets.AddOffset("retired", 0, 7, -1)
	must(t, source.admin.CommitAllOffsets(t.Context(), "readers", offsets))
	c, _ := startSwitched(source, embedded.Options{})
	_, err := c.admin.DeleteTopic(t.Context(), "retired")
	must(t, err)
	rejected := kadm.Offsets{}
	rejected.Add(kadm.Offset{Topic: topic, LeaderEpoch: -1, Metadata: "too long for the source"})
	must(t, c.admin.CommitAllOffsets(t.Context(), "verbose", rejected))
	c.objectsToBack("OFFSET_METADATA_TOO_LARGE")
	deleted, err := source.admin.DeleteGroup(t.Context(), "readers") // as if the commit after its renewal had failed
	must(t, errors.Join(err, deleted.Err))

	c.back(operations.LinkRequest{Cancel: true})
	stored, err := source.admin.FetchOffsets(t.Context(), "readers")
	must(t, errors.Join(err, equal(stored["retired"][0].At, 7)))
}

// An address that accepts connections, but is no running broker, stands for one that hangs.
func TestOffsetsFollowWithoutAFormerBroker(t *testing.T) {
	t.Parallel()
	former, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer former.Close()
	var connections atomic.Int64
	go func() {
		for nc, err := former.Accept(); err == nil; nc, err = former.Accept() {
			connections.Add(1)
			nc.Close()
		}
	}()
	source := startSource(t)
	c, _ := startSwitched(source, embedded.Options{})
	c.accepts(operations.LinkRequest{Op: "alter", Source: &operations.LinkAccess{Bootstrap: append(source.Addrs(), former.Addr().String())}})
	c.startCopying()
	c.commit("readers", 0)
	source.awaitOffset("readers", 0)
	before := connections.Load()
	c.commit("readers", 1)
	source.awaitOffset("readers", 1)
	must(t, equal(connections.Load(), before))
}
