package rest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations/doctor"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// write produces lines of the form "KEY VALUE" to _schemas, as another registry would.
func (f *fixture) write(lines string) error {
	var records []*kgo.Record
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		records = append(records, &kgo.Record{Topic: schemasTopic, Key: []byte(key), Value: []byte(schemaFields.Replace(value))})
	}
	return f.produce(records...)
}

func expectError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestAdoptAndRelease(t *testing.T) {
	f := start(t, embedded.Options{Topics: map[string]int{schemasTopic: 1}})
	check(t, f.write(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":7,$verboseInt}`))
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = "schema-registry"
	join.InstanceID = new("one")
	join.ProtocolType = "sr"
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "v0"}}
	join.SessionTimeoutMillis = 600_000
	join.RebalanceTimeoutMillis = 600_000
	joined, err := join.RequestWith(t.Context(), f.kafka)
	check(t, err)
	check(t, kerr.ErrorForCode(joined.ErrorCode))
	f.run(`
		GET /v1/owner => 200 external
		POST /subjects/s/versions {$int} => 200 "id":7,
		POST /subjects/s/versions {$long} => 42205 adopt
		PUT /v1/owner => 42205 schema-registry`)
	if n := len(f.records()); n != 1 {
		t.Errorf("the other registry's topic has %d records, want 1", n)
	}

	_, err = f.admin.LeaveGroup(t.Context(), kadm.LeaveGroup(join.Group).InstanceIDs("one"))
	check(t, err)
	f.run(`
		PUT /v1/owner => 200 streambus
		POST /subjects/s/versions {$long} => 200 "id":8,`)
	records := f.records()
	const want = `{"keytype":"SCHEMA","subject":"s","version":2,"magic":1}{"subject":"s","version":2,"id":8,"schema":"\"long\"","deleted":false}`
	if last := records[len(records)-1]; string(last.Key)+string(last.Value) != want {
		t.Errorf("wrote %s%s, want %s", last.Key, last.Value, want)
	}
	const foreign = `{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}`
	expectError(t, "Produce", f.write(foreign), kerr.PolicyViolation)
	deleted, err := f.admin.DeleteRecords(t.Context(), kadm.Offsets{schemasTopic: {0: {Topic: schemasTopic, At: 1}}})
	expectError(t, "DeleteRecords", errors.Join(err, deleted.Error()), kerr.PolicyViolation)
	_, err = f.admin.DeleteTopic(t.Context(), schemasTopic)
	expectError(t, "DeleteTopics", err, kerr.PolicyViolation)
	grown, err := f.admin.CreatePartitions(t.Context(), 1, schemasTopic)
	expectError(t, "CreatePartitions", errors.Join(err, grown.Error()), kerr.PolicyViolation)
	altered, err := f.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}}, schemasTopic)
	check(t, err)
	expectError(t, "enabling retention", altered[0].Err, kerr.InvalidConfig)
	altered, err = f.admin.AlterTopicConfigsState(t.Context(), []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("1")}}, schemasTopic)
	check(t, err)
	expectError(t, "replacing all configs", altered[0].Err, kerr.InvalidConfig)
	altered, err = f.admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "unclean.leader.election.enable", Value: new("true")}}, schemasTopic)
	check(t, err)
	expectError(t, "enabling unclean elections", altered[0].Err, kerr.InvalidConfig)
	expectError(t, "owning another topic", f.createTopic("other", "schema.registry.owner=streambus", "cleanup.policy=compact"), kerr.InvalidConfig)

	f.run("DELETE /v1/owner => 200 external")
	testwait.Until(t, "producers are accepted", func() bool { return f.write(foreign) == nil })
	f.run(`
		GET /config => 200 FULL
		DELETE /subjects/s => 50301`)
	_, err = f.admin.DeleteTopic(t.Context(), schemasTopic)
	check(t, err)
	f.run("GET /subjects => 200 []")
}

func TestRecordsOfOtherRegistries(t *testing.T) {
	f := start(t, embedded.Options{Topics: map[string]int{schemasTopic: 1}})
	check(t, f.write(`
		{"keytype":"SCHEMA","subject":"won","version":1,"magic":1,"seq":0,"node":1} {"id":1,$int}
		{"keytype":"SCHEMA","subject":"lost","version":1,"magic":1,"seq":0,"node":2} {"id":1,$long}
		{"subject":"reordered","version":1,"magic":1,"keytype":"SCHEMA"} {"id":2,$long}
		{"keytype":"SCHEMA","subject":"extra","version":1,"magic":1} {"id":3,$string,"future":[1],"md5":"AAAAAAAAAAAAAAAAAAAAAQ=="}
		{"keytype":"SCHEMA","subject":"clash","version":1,"magic":1} {"id":3,$bytes}
		{"keytype":"SCHEMA","subject":"cleared","version":1,"magic":1} {"id":4,$bytes,"deleted":true}
		{"keytype":"CLEAR_SUBJECT","subject":"cleared","magic":0} {"subject":"cleared"}
		{"keytype":"SCHEMA","subject":"unparsable","version":1,"magic":1} {"id":5,"schema":"{"}
		{"keytype":"SCHEMA","subject":"unreadable","version":1,"magic":1} {"id":20,"schema":5}
		{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}
		{"keytype":"NOOP","magic":0}
		{"keytype":"ASSOC","magic":0} {}
		garbage garbage`))
	f.run(`
		PUT /v1/owner => 42205 skipped unparsable --force
		PUT /v1/owner?force=true => 200 "skippedRecords":5 invalidSchemas unparsable
		GET /subjects?deleted=true => 200 ["clash","extra","reordered","unparsable","won"]
		GET /schemas/ids/3 => 200 string
		GET /schemas/guids/00000000-0000-0000-0000-000000000001 => 200 string
		GET /schemas/ids/5 => 200
		POST /subjects/unparsable/versions {$int} => 42201 stored
		POST /subjects/new/versions {$bytes} => 200 "id":21,
		DELETE /subjects/won/versions/1 => 200
		DELETE /subjects/won?permanent=true => 200
		DELETE /subjects/reordered => 200
		DELETE /subjects/reordered?permanent=true => 200
		DELETE /config => 200 FULL
		DELETE /subjects/extra/versions/1 => 200`)
	if records := f.records(); !strings.Contains(string(records[len(records)-1].Value), `"future":[1]`) {
		t.Error("a soft delete dropped an unknown field")
	}
	f.awaitFinding("records skipped: 5")
	f.awaitFinding("version 1 of unparsable (id 5): invalid JSON")
	f.checkCompactedCopy()
}

func TestTopicWithSeveralPartitionsIsAnError(t *testing.T) {
	start(t, embedded.Options{Topics: map[string]int{schemasTopic: 2}}).run(`
		GET /subjects => 50001 partitions
		POST /subjects/s/versions {$int} => 50001 partitions
		PUT /v1/owner => 50001 partitions`)
}

func TestDisabledRegistryChangesNothing(t *testing.T) {
	f := connect(t, streambustest.Start(t, embedded.Options{Admin: true, Topics: map[string]int{schemasTopic: 1}}))
	check(t, f.write("key value"))
	if status, _ := (api{t, f.AdminURL()}).call("GET /schema-registry/subjects"); status != 404 {
		t.Errorf("the admin listener responds with %d", status)
	}
	configs, err := f.admin.DescribeTopicConfigs(t.Context(), schemasTopic)
	check(t, err)
	for _, c := range configs[0].Configs {
		if strings.Contains(c.Key, "schema") || strings.Contains(c.Key, "confluent") {
			t.Errorf("DescribeConfigs lists %s", c.Key)
		}
	}
	expectError(t, "enabling validation", f.createTopic("t", validateValues), kerr.InvalidConfig)
}

func TestAdoptingATruncatedTopicNeedsForce(t *testing.T) {
	f := start(t, embedded.Options{Topics: map[string]int{schemasTopic: 1}})
	check(t, f.write(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"id":1,$int}`))
	deleted, err := f.admin.DeleteRecords(t.Context(), kadm.Offsets{schemasTopic: {0: {Topic: schemasTopic, At: 1}}})
	check(t, err, deleted.Error())
	f.awaitFinding("is not compacted")
	f.run(`
		PUT /v1/owner => 42205 deleted --force
		PUT /v1/owner?force=true => 200 streambus`)
}

func (f *fixture) awaitFinding(text string) {
	testwait.Until(f.t, "doctor reports "+text, func() bool {
		report, err := doctor.Run(f.t.Context(), doctor.Options{Bootstrap: f.Addrs(), Timeout: time.Minute})
		return err == nil && strings.Contains(fmt.Sprint(report.Findings), text)
	})
}

func TestOnlyCommittedTransactionsAreApplied(t *testing.T) {
	f := start(t, embedded.Options{Topics: map[string]int{schemasTopic: 1}}, kgo.TransactionalID("mirror"))
	begin := func(subject string, id int) {
		check(t, f.kafka.BeginTransaction())
		check(t, f.write(fmt.Sprintf(`{"keytype":"SCHEMA","subject":%q,"version":1,"magic":1} {"subject":%[1]q,"version":1,"id":%d,$int}`, subject, id)))
		f.run("GET /subjects => 200 !" + subject)
	}
	begin("aborted", 1)
	check(t, f.kafka.EndTransaction(t.Context(), kgo.TryAbort))
	begin("committed", 2)
	check(t, f.kafka.EndTransaction(t.Context(), kgo.TryCommit))
	testwait.Until(t, "the commit is applied", func() bool {
		_, subjects := f.call("GET /subjects")
		return strings.Contains(subjects, "committed")
	})
	f.run(`
		GET /subjects => 200 !aborted
		GET /schemas/ids/1 => 40403
		PUT /v1/owner => 200
		POST /subjects/new/versions {$long} => 200 "id":3,`)
}

func TestAdoptionIsRejectedDuringATransaction(t *testing.T) {
	f := start(t, embedded.Options{Topics: map[string]int{schemasTopic: 1}}, kgo.TransactionalID("mirror"))
	check(t, f.kafka.BeginTransaction())
	check(t, f.write(`{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":7,$int}`))
	f.run(`
		PUT /v1/owner => 42205 transaction
		PUT /v1/owner?force=true => 42205 transaction
		GET /v1/owner => 200 external`)
	check(t, f.kafka.EndTransaction(t.Context(), kgo.TryCommit))
	testwait.Until(t, "the topic is adopted", func() bool {
		status, _ := f.call("PUT /v1/owner")
		return status == 200
	})
	f.run(`POST /subjects/new/versions {$long} => 200 "id":8,`)
}
