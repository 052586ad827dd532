package broker

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/changes"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// withAudit returns an option, and a function that closes the audit log and returns its events as text.
func withAudit(t *testing.T) (brokerOption, func() []string) {
	e := env.System()
	e.FS = env.NewMem()
	log, err := audit.Open(e, "audit", slog.New(slog.DiscardHandler))
	must(t, err)
	t.Cleanup(log.Close)
	return func(s *brokerSetup) { s.audit = log }, func() (lines []string) {
		log.Close()
		must(t, log.Read(func([]byte) bool { return true }, func(e audit.Entry) bool {
			lines = append(lines, strings.Join(strings.Fields(fmt.Sprintln(e.Event.Event, e.API, e.User, e.Resource, e.Detail, e.Code)), " "))
			return true
		}))
		slices.Reverse(lines)
		return lines
	}
}

func countPrefix(lines []string, prefix string) (n int) {
	for _, line := range lines {
		if strings.HasPrefix(line, prefix) {
			n++
		}
	}
	return n
}

func expectEvents(t *testing.T, lines []string, want map[string]int) {
	t.Helper()
	for prefix, n := range want {
		if got := countPrefix(lines, prefix); got != n {
			t.Errorf("%d events start with %q, want %d", got, prefix, n)
		}
	}
	if t.Failed() {
		t.Log(strings.Join(lines[:min(len(lines), 80)], "\n"))
	}
}

func TestEveryChangingAPIIsAuditedWithItsOutcome(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		alice := security.User("alice")
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }, as: &alice}
		b := startGroups(t, func(s *brokerSetup) { s.authorizer = rec }, withConfig("delegation.token.secret.key=k"))
		b.createTopic("doomed", 1)
		requests := guardedRequests(b)
		for _, a := range apis {
			empty := kmsg.RequestForKey(a.key)
			if !a.changes {
				continue
			}
			if changes.Describe(empty, empty.ResponseKind(), changes.Context{}) == nil {
				t.Fatalf("%s has no description", a.name)
			}
			for _, g := range requests[a.key] {
				c := b.dial()
				rec.during(func(permission) bool { return true }, func() {
					list := changes.Describe(g.req, c.receive(c.send(g.req), g.req), changes.Context{})
					if slices.ContainsFunc(list.Changes, func(c changes.Change) bool { return c.Code == 0 }) {
						t.Errorf("%s was denied, but is recorded as %+v", a.name, list.Changes)
					}
				})
			}
		}
	})
}

func TestAuditNamesEachChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		option, events := withAudit(t)
		b := startGroups(t, option, withConfig("auto.create.topics.enable=true",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"))
		c := b.dial()
		send := func(req kmsg.Request) { c.receive(c.send(req), req) }
		send(&kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "dry", NumPartitions: 2, ReplicationFactor: 1}}})
		send(&kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: ptr("auto")}}})
		send(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: ptr("5000")}}},
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
				{Name: "listener.name.a.ssl.key.password", Value: ptr("s3cret")}, {Name: "ssl.key.pasword", Value: ptr("s3cret")},
			}},
		}})
		send(&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "pay", ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
			Principal: "User:carol", Host: "*", Operation: kmsg.ACLOperationWrite, PermissionType: kmsg.ACLPermissionTypeDeny,
		}}})
		send(&kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		}}})
		send(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id"}, {Type: "user", Name: ptr("bob")}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1e6}},
		}}})
		send(&kmsg.LeaveGroupRequest{Version: 3, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: ptr("static")}}})
		send(&kmsg.LeaveGroupRequest{Version: 3, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{MemberID: "self"}}})
		for range 3 * maxRecordedCommits {
			b.mustCommit(c, "g", "t", 0, 7)
		}
		deletion := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: 60_000}
		for i := range 3000 {
			deletion.Topics = append(deletion.Topics, kmsg.DeleteTopicsRequestTopic{Topic: ptr(fmt.Sprint("missing", i))})
		}
		for i := range 120 {
			deletion.Topics = append(deletion.Topics, kmsg.DeleteTopicsRequestTopic{TopicID: b.createTopic(fmt.Sprint("byid", i), 1).ID})
		}
		send(deletion)
		lines := events()
		const acl = `pay,User:carol DENY WRITE on PREFIXED TOPIC "pay" for User:carol from *`
		expectEvents(t, lines, map[string]int{
			"validated CreateTopics dry partitions=2": 1,
			"changed CreateTopics":                    0,
			"changed Metadata auto topic created":     1,
			`changed IncrementalAlterConfigs t,retention.ms SET TOPIC retention.ms="5000"`: 1,
			"changed IncrementalAlterConfigs 1,listener.name.a.ssl.key.password":           1,
			"changed CreateAcls " + acl: 1,
			"changed DeleteAcls " + acl: 1,
			`changed AlterClientQuotas bob SET user="bob",client-id=<default> producer_byte_rate=1000000`: 1,
			"changed LeaveGroup g":                          1,
			"changed OffsetCommit g,t partition 0 offset 7": maxRecordedCommits,
			"changed DeleteTopics missing0 " + kafkaproto.ErrUnknownTopicOrPartition.Name: 1,
			"changed DeleteTopics missing": 100,
			"changed DeleteTopics byid":    120,
			"omitted changed":              1,
		})
		if strings.Contains(fmt.Sprint(lines), "s3cret") {
			t.Error("the audit log has a password")
		}
	})
}

func TestAuditNamesWhoAuthenticates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		option, events := withAudit(t)
		c := startServer(t, nil, option, withLogin(plainLogin(0))).dial()
		c.shake(1, "PLAIN")
		c.authenticate("\x00bob\x00wrong")
		roundTrip[*kmsg.ApiVersionsResponse](startServer(t, nil, option, withTLS("ssl.client.auth=required")).dial(), apiVersionsRequest(3))
		noRules := func(s *brokerSetup) { s.names = &security.PrincipalMapping{} }
		startServer(t, nil, option, withTLS("ssl.client.auth=required"), noRules).dial().mustBeClosed()
		expectEvents(t, events(), map[string]int{"login.failed PLAIN bob": 1, "login SSL": 1, "login.failed SSL CN=server": 1})
	})
}
