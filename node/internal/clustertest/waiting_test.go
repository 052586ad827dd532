package clustertest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

// startWaitingCluster returns the administrator at each node of a cluster that also has the user bob.
func startWaitingCluster(t *testing.T) (*Node, []apiUser) {
	nodes, _, _ := startThree(t, withSecret, "admin.listener=127.0.0.1:0", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin;User:ANONYMOUS", "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-512=[name=bob,password=bob-secret]")
	await(t, "three brokers", nodes[1:], func(img *controller.Image) bool {
		return nodes[1].countActiveBrokers() == 3 && img.ScramCredential("bob", security.ScramSHA512) != nil
	})
	var admins []apiUser
	for _, n := range nodes[1:] {
		admins = append(admins, apiUser{t: t, address: n.AdminAddr(), user: "admin", password: "admin-secret"})
	}
	return nodes[1], admins
}

// waitingRecords follows the pages of a list, and checks that each record is due within a period from now. It returns "" for an error.
func (u apiUser) waitingRecords(path string, earliest, latest time.Duration) string {
	u.t.Helper()
	var all []string
	for token := ""; ; {
		var page struct {
			Records []struct {
				Partition, Offset, Deliveries int
				Due                           time.Time
				Value                         string
			}
			NextPageToken string
			Errors        []any
		}
		status, response := u.call("GET "+path+"?pageSize=2&pageToken="+token, "")
		if err := json.Unmarshal([]byte(response), &page); err != nil || status != 200 || len(page.Errors) > 0 {
			return ""
		}
		if len(page.Records) > 2 {
			u.t.Fatalf("the page is too large: %s", response)
		}
		for _, r := range page.Records {
			if wait := time.Until(r.Due); wait < earliest || wait > latest {
				u.t.Errorf("due in %v: %s", wait, response)
			}
			all = append(all, fmt.Sprintf("%d:%d=%s/%d", r.Partition, r.Offset, r.Value, r.Deliveries))
		}
		if token = page.NextPageToken; token == "" {
			return strings.Join(all, " ")
		}
	}
}

// awaitPage waits until a node has applied the changes that the page depends on.
func (u apiUser) awaitPage(path string, status int, text string) string {
	u.t.Helper()
	var page string
	testwait.Until(u.t, path+" has "+text, func() bool {
		var got int
		got, page = u.call("GET "+path, "")
		return got == status && strings.Contains(page, text)
	})
	return page
}

func allowBob(admin apiUser, resources, name, operation string) {
	admin.must("POST /v1/acls", fmt.Sprintf(`{%q:[%q],"allowPrincipals":["bob"],"operations":[%q]}`, resources, name, operation))
}

func asBob(u apiUser) apiUser {
	u.user = "bob"
	u.password = "bob-secret"
	return u
}

func TestWaitingRecordsAreListedOnEveryNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, admins := startWaitingCluster(t)
		u := admins[0]
		u.must("POST /v1/topics", `{"topic":"later","partitions":3,"configs":{"delivery.delay.ms":"3600000"}}`)
		producer := client(t, n, kgo.DefaultProduceTopic("later"), kgo.TransactionalID("tx"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		transact(t, producer, "job-a")
		transact(t, producer, "job-b")
		u.must("POST /v1/records?topic=later", strings.Repeat(`{"partition":2,"value":"job-c"}`+"\n", 3))
		const want = "0:0=job-a/0 0:2=job-b/0 2:0=job-c/0 2:1=job-c/0 2:2=job-c/0" // without the markers
		for _, u := range admins {
			testwait.Until(t, "the node lists the records", func() bool {
				return u.waitingRecords("/v1/topics/later/waiting", 50*time.Minute, time.Hour+time.Millisecond) == want
			})
			u.expect("GET /topics/later/waiting", "", 200, "job-c")
		}
		u.expect("GET /v1/topics/later/waiting?pageSize=1001", "", 400, "between 1 and 1000")
		u.expect("GET /v1/topics/later/waiting?pageToken=x", "", 400, "TOPIC:PARTITION:OFFSET")
		u.expect("GET /topics/later", "", 200, "No record is due yet")
		u.expect("GET /topics/later/records/0/99", "", 400, "no record at")

		status, page := u.post("/topics/later", "value", "from-console", "into", "1")
		u.expectPage(status, page, 200, "later:1:0 is stored", "from-console", "Due")
		u.must("POST /v1/records?topic=later", `{"partition":1,"value":"a`+strings.Repeat("é", 1000)+`"}`)
		u.expect("GET /v1/topics/later/waiting?pageToken=later:1:1&pageSize=1", "", 200, `"a`+strings.Repeat("é", 511)+`","valueSize":2001`)
		u.expect("POST /v1/topics/later/records:delete", `{"offsets":{"2":-1}}`, 200, `"deleted":0,"waiting":3`)

		bob := asBob(u)
		allowBob(u, "topics", "later", "READ")
		if page := bob.awaitPage("/topics/later/records/0/0", 200, "needs DESCRIBE_CONFIGS"); strings.Contains(page, "job-a") {
			t.Errorf("READ reveals a waiting record: %s", page)
		}
		bob.expect("GET /v1/topics/later/waiting", "", 403, "TOPIC_AUTHORIZATION_FAILED")
		allowBob(u, "topics", "later", "DESCRIBE_CONFIGS")
		bob.awaitPage("/topics/later/waiting", 200, "job-c")
		u.must("DELETE /v1/acls?topics=later&operations=READ", "")
		allowBob(u, "topics", "later", "DESCRIBE")
		bob.awaitPage("/v1/topics/later/waiting", 403, "later:2")
	})
}

func TestRecordsInBackoffAreListedOnEveryNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, admins := startWaitingCluster(t)
		u := admins[0]
		// A leader that knows the topic has then applied the configs too.
		u.must("PATCH /v1/configs/group/workers", `{"set":{"share.auto.offset.reset":"earliest","share.redelivery.backoff.ms":"3600000"}}`)
		u.must("POST /v1/topics", `{"topic":"jobs","partitions":2}`)
		for partition, values := range []string{"ok bad-a bad-b bad-c ok bad-d", "ok bad-e"} {
			for value := range strings.FieldsSeq(values) {
				u.must("POST /v1/records?topic=jobs", fmt.Sprintf(`{"partition":%d,"value":%q}`, partition, value))
			}
		}
		member := client(t, n, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.FetchMaxWait(100*time.Millisecond))
		for received := 0; received < 8; {
			member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
				received++
				if string(r.Value) == "ok" {
					r.Ack(kgo.AckAccept)
				} else {
					r.Ack(kgo.AckRelease)
				}
			})
		}
		if err := member.FlushAcks(t.Context()); err != nil {
			t.Fatal(err)
		}
		const path, want = "/v1/groups/workers/waiting", "0:1=bad-a/1 0:2=bad-b/1 0:3=bad-c/1 0:5=bad-d/1 1:1=bad-e/1"
		for _, u := range admins {
			testwait.Until(t, "the node lists the records", func() bool { return u.waitingRecords(path, 50*time.Minute, time.Hour) == want })
			u.expect("GET /group/waiting?name=workers", "", 200, "bad-e")
		}
		u.expect("GET /group?name=workers", "", 200, `href="/group/waiting?name=workers"`)
		u.expect("GET "+path+"?topics=jobs:1", "", 200, `{"records":[{"topic":"jobs","partition":1,`)
		u.must("POST /v1/topics/jobs/records:delete", `{"offsets":{"0":2}}`)
		u.expect("GET "+path, "", 200, `"value":"bad-b"`)

		bob := asBob(u)
		allowBob(u, "topics", "jobs", "READ")
		bob.expect("GET "+path, "", 403, "GROUP_AUTHORIZATION_FAILED")
		allowBob(u, "groups", "workers", "DESCRIBE")
		bob.awaitPage(path, 200, "bad-e")
	})
}
