package clustertest

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestConsoleShowsAndChangesGroups(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		u.expect("GET /groups", "", 200, `<a href="/group?name=billing">billing</a>`)
		u.expect("GET /groups?type=share", "", 200, "No groups found")
		u.expect("GET /group?name=billing", "", 200, "Offsets")
		u.expect("GET /group?name=nope", "", 404, "GROUP_ID_NOT_FOUND")
		status, response := u.post("/group:reset", "name", "billing", "topics", "orders:0", "to", "earliest")
		u.expectPage(status, response, 200, "rewind 1", "streambus group reset-offsets billing --topic=orders:0 --to-earliest --execute")
		u.expect("GET /v1/groups/billing", "", 200, `"totalLag":0`)
		status, response = u.confirm("/group:reset", "name", "billing", "topics", "orders:0", "to", "earliest")
		u.expectPage(status, response, 200, "1 offset reset")
		u.expect("GET /group?name=billing", "", 200, `Total lag</dt><dd class="number">1<`)
		status, response = u.post("/group:reset", "name", "billing", "all", "true", "to", "age", "age", "soon")
		u.expectPage(status, response, 400, "soon", `name="age" value="soon"`)
		status, response = u.post("/group:delete", "name", "billing")
		u.expectPage(status, response, 200, "will be deleted")
		u.expect("GET /v1/groups/billing", "", 200, "")
		u.confirm("/group:delete", "name", "billing")
		u.expect("GET /v1/groups/billing", "", 404, "")
	})
}

func TestConsoleShowsNodesAndConfigs(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		fill(u)
		u.expect("GET /brokers", "", 200, "metadata.version")
		u.expect("GET /brokers/7", "", 404, "node 7 is not in the cluster")
		u.expect("GET /brokers/x", "", 400, "invalid node ID")
		u.expect("GET /?range=1y", "", 200, "Unknown time range")
		for _, page := range []string{"/access", "/audit", "/backups", "/tiered-storage", "/schemas"} {
			u.expect("GET "+page, "", 200, "not enabled")
		}
		status, response := u.post("/brokers:elect")
		u.expectPage(status, response, 200, "No leader can move")
		u.expect("GET /configs", "", 200, "streambus config describe broker --default")
		u.expect("GET /configs?kind=broker&name=1&filter=log.retention", "", 200, "log.retention.ms")
		u.expect("GET /configs?kind=topic&name=orders", "", 200, "100000000")
		u.expect("GET /configs?kind=thing&name=x", "", 400, "unknown resource type")
		u.must("POST /v1/topics", `{"topic":"payments"}`)
		u.expect("GET /configs?kind=topic&name=orders&other=payments", "", 200, "retention.ms")
		status, response = u.post("/configs", "kind", "broker", "default", "true", "key", "log.retention.ms", "value", "7000000")
		u.expectPage(status, response, 200, "streambus config set broker log.retention.ms=7000000 --default")
	})
}

func TestConsoleOverviewShowsRecentChanges(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "audit.file=audit.log", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
		admin, bob := u, u
		admin.user, admin.password = "admin", "admin-secret"
		bob.user, bob.password = "bob", "bob-secret"
		for i := range 11 {
			admin.must("POST /v1/topics", fmt.Sprintf(`{"topic":"t%02d","configs":{"retention.ms":"1000000"}}`, i))
		}
		admin.must("DELETE /v1/topics/t09", "")
		admin.call("POST /v1/topics", `{"topic":"t02"}`)
		admin.awaitText("GET /v1/audit", "TOPIC_ALREADY_EXISTS") // the audit log is written in the background
		page := html.UnescapeString(admin.must("GET /", ""))
		for _, text := range []string{
			`<a href="/topics/t10">t10,retention.ms</a>`, `<a href="/audit?event=changed&filter=DeleteTopics+t09">t09</a>`, `<a href="/audit?event=changed&filter=CreateTopics+t09%2Cretention.ms">t09,retention.ms</a>`, "TOPIC_ALREADY_EXISTS",
		} {
			if !strings.Contains(page, text) {
				t.Errorf("%q is missing in %s", text, page)
			}
		}
		if n := strings.Count(page, "<td>User:admin</td>"); n != 10 {
			t.Errorf("%d changes, want %d", n, 10)
		}
		if page := bob.must("GET /", ""); strings.Contains(page, "User:admin") || strings.Contains(page, "changes") {
			t.Errorf("bob sees %s", page)
		}
		admin.must("POST /v1/acls", `{"cluster":true,"allowPrincipals":["bob"],"operations":["describe"]}`)
		bob.expect("GET /", "", 200, "User:admin")
	})
}

func TestConsoleShowsAndChangesAccess(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]")
		u.user, u.password = "admin", "admin-secret"
		fill(u)
		status, response := u.confirm("/access", "principal", "alice", "permission", "ALLOW", "operation", "READ", "resource", "topic", "name", "ord", "pattern", "prefixed", "host", "*")
		u.expectPage(status, response, 200, "User:alice", "prefixed")
		u.confirm("/access", "principal", "bob", "permission", "DENY", "operation", "READ", "resource", "topic", "name", "ord", "pattern", "prefixed", "host", "*")
		status, response = u.post("/access", "principal", "User:*", "permission", "DENY", "operation", "ALL", "resource", "topic", "name", "*", "pattern", "literal", "host", "*")
		u.expectPage(status, response, 200, "Every user, including User:alice, will be denied")
		u.expect("GET /access/remove?resource=TOPIC&name=ord+&pattern=PREFIXED&principal=User:alice&host=*&operation=READ&permission=ALLOW", "", 400, "spaces are part of it")
		u.expect("GET /access?topic=orders", "", 200, "User:alice")
		u.expect("GET /access?topic=payments", "", 200, "No ACLs found")
		_, rest, _ := strings.Cut(u.must("GET /access?principal=alice", ""), `<a href="/access/remove?`)
		query, _, _ := strings.Cut(rest, `"`)
		query = strings.ReplaceAll(query, "&amp;", "&")
		u.expect("GET /access/remove?"+query, "", 200, "Remove 1 ACL<")
		values, err := url.ParseQuery(query)
		if err != nil {
			t.Fatal(err)
		}
		var pairs []string
		for name := range values {
			pairs = append(pairs, name, values.Get(name))
		}
		status, response = u.confirm("/access/remove", pairs...)
		u.expectPage(status, response, 200, "User:bob", "for User:alice removed")
		if response := u.must("GET /access", ""); strings.Contains(response, "User:alice") {
			t.Errorf("alice's ACL is still there: %s", response)
		}

		status, response = u.post("/access/users", "user", "carol", "password", "carol-secret")
		if u.expectPage(status, response, 200, "carol", "SCRAM-SHA-512"); strings.Contains(response, "carol-secret") {
			t.Error("the page has the password")
		}
		u.expect("GET /access/users/remove?user=carol", "", 200, "credentials of carol will be deleted")
		u.confirm("/access/users/remove", "user", "carol")
		if response := u.must("GET /v1/users", ""); strings.Contains(response, "carol") {
			t.Errorf("carol is still there: %s", response)
		}

		u.expect("GET /access/quotas", "", 200, "1000000")
		status, response = u.post("/access/quotas", "user", "alice", "client", "*", "quota", "producer_byte_rate", "value", "5000")
		u.expectPage(status, response, 200, "streambus quota set --user=alice --client-defaults producer_byte_rate=5000", "1000000")
		status, response = u.post("/access/quotas", "user", "alice", "client", "*", "quota", "producer_byte_rate")
		u.expectPage(status, response, 200, "streambus quota remove --user=alice --client-defaults producer_byte_rate")
		status, response = u.confirm("/access/quotas", "user", "alice", "client", "*", "quota", "producer_byte_rate")
		u.expectPage(status, response, 200, "No quotas")
	})
}

func TestConsoleShowsAndAbortsTransactions(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		fill(u)
		u.expect("GET /transactions", "", 200, "transactional.id")
		u.expect("GET /transactions?filter=x&state=PrepareEpochFence", "", 200, "<option selected>PrepareEpochFence<")
		u.expect("GET /transactions/hanging", "", 200, "No hanging transactions")
		producer := client(t, n, kgo.TransactionalID("billing-1"), kgo.DefaultProduceTopic("orders"))
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := producer.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		u.expect("GET /transactions", "", 200, `<a href="/transactions/abort?id=billing-1">`)
		offset := regexp.MustCompile(`<a href="/topics/orders\?from=(\d+)&amp;order=oldest&amp;partition=(\d)">(\d+)</a>`).FindStringSubmatch(u.must("GET /topics/orders/clients", ""))
		if offset == nil || offset[1] != "1" {
			t.Fatalf("no open transaction: %v", offset)
		}
		u.expect("GET /topics/orders/clients?partition="+offset[2], "", 200, ">"+offset[1]+"</a>")
		u.expect("GET /topics/orders?from="+offset[1]+"&partition="+offset[2], "", 200, "open")
		u.expect("GET /topics/orders/clients?partition=x", "", 400, "is not a valid partition number")
		u.expect("GET /topics/orders/clients?partition=7", "", 400, "topic orders has no partition 7")
		u.must("POST /v1/topics", `{"topic":"quiet"}`)
		u.expect("GET /topics/quiet/clients", "", 200, "No producer IDs")
		u.expect("GET /transactions/abort?id=billing-1", "", 200, "State: Ongoing")
		u.expect("GET /v1/transactions/billing-1", "", 200, `"state":"Ongoing"`)
		status, response := u.confirm("/transactions/abort", "id", "billing-1")
		u.expectPage(status, response, 200, "billing-1")
		if response := u.must("GET /v1/transactions/billing-1", ""); strings.Contains(response, "Ongoing") {
			t.Errorf("it is still open: %s", response)
		}
		u.expect("GET /transactions/hanging/abort?topic=orders&partition=x&offset=0", "", 400, "is not a number")
		status, response = u.post("/transactions/hanging/abort", "topic", "orders", "partition", "0", "offset", "0")
		u.expectPage(status, response, 400, "no open transaction")
	})
}
