package clustertest

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	adminauth "github.com/streambus/streambus/node/internal/auth/admin"
)

// apiUser calls the admin API of a node as curl does.
type apiUser struct {
	t              *testing.T
	address        string
	user, password string
	header         http.Header
}

// call sends a request, given as "METHOD PATH", and returns the response.
func (u apiUser) call(request, body string) (status int, response string) {
	u.t.Helper()
	resp := u.open(request, strings.NewReader(body))
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		u.t.Fatalf("%s: %v after %s", request, err, text)
	}
	return resp.StatusCode, string(text)
}

func (u apiUser) open(request string, body io.Reader) *http.Response {
	u.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(u.t.Context(), method, "http://"+u.address+path, body)
	if err != nil {
		u.t.Fatal(err)
	}
	for name, values := range u.header {
		req.Header[name] = values
	}
	if host := u.header.Get("Host"); host != "" {
		req.Host = host
	}
	if u.user != "" {
		req.SetBasicAuth(u.user, u.password)
	}
	resp, err := bubble.HTTPClient(u.t).Do(req)
	if err != nil {
		u.t.Fatalf("%s: %v", request, err)
	}
	return resp
}

// must is call for requests that succeed.
func (u apiUser) must(request, body string) string {
	u.t.Helper()
	status, response := u.call(request, body)
	if status != http.StatusOK {
		u.t.Fatalf("%s: %d %s", request, status, response)
	}
	return response
}

// expect is call for requests whose response must have a status and contain a text.
func (u apiUser) expect(request, body string, status int, text string) {
	u.t.Helper()
	if got, response := u.call(request, body); got != status || !strings.Contains(response, text) {
		u.t.Errorf("%s: %d %.600s, want %d and %s", request, got, response, status, text)
	}
}

func startAPI(t *testing.T, settings ...string) (*Node, apiUser) {
	t.Helper()
	n := startNode(t, env.NewMem(), append([]string{"admin.listener=127.0.0.1:0"}, settings...)...)
	return n, apiUser{t: t, address: n.AdminAddr()}
}

// fill makes a topic with records, a group that has read them, and some settings.
func fill(u apiUser) {
	u.t.Helper()
	u.must("POST /v1/topics", `{"topic":"orders","partitions":2,"configs":{"retention.ms":"100000000"}}`)
	u.must("POST /v1/records?topic=orders", "{\"partition\":0,\"key\":\"a\",\"value\":\"1\"}\n{\"partition\":1,\"value\":\"/w==\",\"valueEncoding\":\"base64\",\"headers\":[{\"key\":\"h\",\"value\":\"x\"}]}\n")
	u.must("POST /v1/groups/billing/records?topics=orders&untilEnd=true&delivery=at-most-once", "")
	u.must("PATCH /v1/quotas", `{"user":"alice","defaultClientId":true,"set":{"producer_byte_rate":1e6}}`)
}

// overHTTP2 returns a client that speaks HTTP/2 without TLS, as gRPC clients do.
func overHTTP2(t *testing.T) *http.Client {
	protocols := &http.Protocols{}
	protocols.SetUnencryptedHTTP2(true)
	transport := bubble.Transport(t)
	transport.Protocols = protocols
	return &http.Client{Transport: transport}
}

// A user without the permission gets Kafka's error, and the API omits the resources that Kafka would hide from that
// user. An administrator can make the same calls.
func TestEveryAPICallEnforcesKafkaACLs(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
		u.user, u.password = "admin", "admin-secret"
		fill(u)
		const topic, group, cluster, id = "TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED", "CLUSTER_AUTHORIZATION_FAILED", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"
		calls := []struct {
			procedure, request, body string
			rejection                string // expected in bob's response
			allowed                  string // expected in the administrator's response
		}{
			{v1.ClusterServiceDescribeClusterProcedure, "GET /v1/cluster", "", cluster, `"state":"up"`},
			{v1.ClusterServiceDescribeFeaturesProcedure, "GET /v1/features", "", `"metadata.version"`, `"metadata.version"`}, // ApiVersions needs no permission
			{v1.ClusterServiceCheckListenersProcedure, "GET /v1/listeners:check", "", cluster, "broker 1 of this cluster answers there"},
			{v1.ClusterServiceUpdateFeaturesProcedure, "PATCH /v1/features", `{"levels":["metadata.version"],"dryRun":true}`, cluster, "unchanged"},
			{v1.HealthServiceGetHealthProcedure, "GET /v1/health", "", cluster, `"state":"up"`},
			{v1.HealthServiceCheckRestartProcedure, "GET /v1/nodes/1/restart-check", "", cluster, `"no_redundancy"`},
			{v1.ProductionServiceCheckProductionProcedure, "GET /v1/production-readiness", "", cluster, `"name":"min_isr"`},
			{v1.HealthServiceListLinksProcedure, "GET /v1/links", "", cluster, `"links":[]`},
			{v1.BrokerServiceDrainBrokerProcedure, "POST /v1/nodes/1/drain", `{"forRestart":true}`, cluster, `"forRestart":true`},
			{v1.BrokerServiceUndrainBrokerProcedure, "DELETE /v1/nodes/1/drain", "", cluster, `"node":1`},
			{v1.TopicServiceListTopicsProcedure, "GET /v1/topics", "", `{"topics":[],`, "orders"},
			{v1.TopicServiceDescribeTopicsProcedure, "GET /v1/topics/orders", "", topic, `"retention.ms":"100000000"`},
			{v1.TopicServiceCreateTopicProcedure, "POST /v1/topics", `{"topic":"new"}`, topic, `"name":"new"`},
			{v1.TopicServiceAlterTopicProcedure, "PATCH /v1/topics/orders", `{"partitions":3}`, topic, `"partitionsBefore":2`},
			{v1.TopicServiceDescribePartitionsProcedure, "GET /v1/topics/orders/partitions", "", topic, `"inSync":true`},
			{v1.TopicServiceElectLeadersProcedure, "POST /v1/partitions:elect", `{"all":true}`, cluster, "not needed"},
			{v1.TopicServiceListProducersProcedure, "GET /v1/topics/orders/producers", "", topic, "producerId"},
			{v1.WaitingServiceListWaitingRecordsProcedure, "GET /v1/topics/orders/waiting", "", topic, "has no delivery.delay.ms"},
			{v1.WaitingServiceListBackoffRecordsProcedure, "GET /v1/groups/billing/waiting", "", group, "GROUP_ID_NOT_FOUND"},
			{v1.IcebergServiceGetIcebergStatusProcedure, "GET /v1/iceberg?topics=orders", "", topic, "has no Iceberg table"},
			{v1.IcebergTableServiceCreateIcebergTableProcedure, "POST /v1/topics/orders/iceberg:new-table", `{"from":"now"}`, topic, "has no iceberg.warehouse.url"},
			{v1.IcebergTableServiceReplayIcebergDeadLettersProcedure, "POST /v1/topics/orders/iceberg:replay", "", topic, "has no iceberg.warehouse.url"},
			{v1.IcebergTableServiceTakeOverIcebergTableProcedure, "POST /v1/topics/orders/iceberg:take-over", "", cluster, "has no iceberg.warehouse.url"},
			{v1.RecordServiceReadProcedure, "GET /v1/topics/orders/records?count=1", "", topic, `"offset":0`},
			{v1.SearchServiceSearchProcedure, "GET /v1/topics/orders/records:search?count=1&order=oldest", "", topic, `"rank":0`},
			{v1.RecordServiceProduceProcedure, "POST /v1/topics/orders/records", "hello", topic, `"topic":"orders"`},
			{v1.RecordServiceProduceStreamProcedure, "POST /v1/records", `{"topic":"orders","value":"x"}`, topic, `"topic":"orders"`},
			{v1.RecordServiceReadBatchesProcedure, "GET /v1/topics/orders/batches?count=1", "", topic, `"offset":0`},
			{v1.RecordServiceProduceBatchesProcedure, "POST /v1/batches", `{"topic":"orders","records":[{"value":"x"}]}`, topic, `"failed":[]`},
			{v1.CursorServicePollProcedure, "POST /v1/groups/polling/records:poll?topics=orders&untilEnd=true", "", topic, "hello"},
			{v1.RecordServiceConsumeProcedure, "POST /v1/groups/billing/records?topics=orders&untilEnd=true&delivery=at-most-once", "", topic, "hello"},
			{v1.GroupServiceListGroupsProcedure, "GET /v1/groups", "", `{"groups":[],`, "billing"},
			{v1.GroupServiceDescribeGroupsProcedure, "GET /v1/groups/billing", "", group, `"totalLag"`},
			{v1.GroupServiceResetOffsetsProcedure, "POST /v1/groups/billing/offsets:reset", `{"allTopics":true,"to":"earliest"}`, group, `"executed":true`},
			{v1.ConfigServiceDescribeConfigsProcedure, "GET /v1/configs/topic/orders", "", topic, "retention.ms"},
			{v1.ConfigServiceDiffConfigsProcedure, "GET /v1/configs:diff?kind=topic&name=orders", "", topic, "retention.ms"},
			{v1.ConfigServiceAlterConfigsProcedure, "PATCH /v1/configs/topic/orders", `{"unset":["retention.ms"]}`, topic, "retention.ms"},
			{v1.AccessServiceListOperationsProcedure, "GET /v1/operations?topics=orders&groups=billing&transactionalIds=x", "", `{"cluster":[],"topics":[{"topic":"orders","operations":[]}],"anyTopic":[],` +
				`"groups":[{"group":"billing","operations":[]}],"transactionalIds":[{"transactionalId":"x","operations":[]}]}`, `["DESCRIBE","TWO_PHASE_COMMIT","WRITE"]`},
			{v1.AccessServiceListACLsProcedure, "GET /v1/acls", "", cluster, `"acls":[]`},
			{v1.AccessServiceAddACLsProcedure, "POST /v1/acls", `{"topics":["x"],"allowPrincipals":["carol"],"operations":["read"]}`, cluster, `"added"`},
			{v1.AccessServiceRemoveACLsProcedure, "DELETE /v1/acls?topics=x", "", cluster, `"removed"`},
			{v1.AccessServiceListUsersProcedure, "GET /v1/users", "", cluster, `"bob"`},
			{v1.AccessServiceSetPasswordProcedure, "PUT /v1/users/carol", `{"password":"carol-secret"}`, cluster, "SCRAM-SHA-512"},
			{v1.AccessServiceRemoveUsersProcedure, "DELETE /v1/users/carol", "", cluster, `"removed"`},
			{v1.AccessServiceListQuotasProcedure, "GET /v1/quotas", "", cluster, `"defaultClientId":true`},
			{v1.AccessServiceAlterQuotasProcedure, "PATCH /v1/quotas", `{"user":"alice","defaultClientId":true,"removeAll":true}`, cluster, `"before":1000000`},
			{v1.ClientServiceListClientsProcedure, "GET /v1/clients?principal=admin", "", cluster, `"principal":"User:admin"`},
			{v1.TransactionServiceListTransactionsProcedure, "GET /v1/transactions", "", `{"transactions":[],`, `{"transactions":[],`},
			{v1.TransactionServiceDescribeTransactionsProcedure, "GET /v1/transactions/x", "", id, "TRANSACTIONAL_ID_NOT_FOUND"},
			{v1.TransactionServiceFindHangingTransactionsProcedure, "GET /v1/transactions:hanging?partitions=orders", "", "UNKNOWN_TOPIC_OR_PARTITION", `"transactions":[]`},
			{v1.TransactionServiceAbortTransactionProcedure, "POST /v1/transactions:abort", `{"topic":"orders","partition":0,"startOffset":0}`, topic, "no open transaction"},
			{v1.TransactionServiceTerminateTransactionsProcedure, "POST /v1/transactions:terminate", `{"transactionalIds":["x"]}`, id, "TRANSACTIONAL_ID_NOT_FOUND"},
			{v1.TelemetryServiceListMetricsProcedure, "GET /v1/metrics?filter=streambus_partitions", "", cluster, "streambus_partitions"},
			{v1.BundleServiceCollectBundleProcedure, "GET /v1/bundle", "", cluster, `"name":"node-1/log.txt"`},
			{v1.TelemetryServiceReadHistoryProcedure, "GET /v1/history", "", cluster, `"stepSeconds":5`},
			{v1.TelemetryServiceListSlowRequestsProcedure, "GET /v1/requests:slow", "", cluster, `"requests":[`},
			{v1.TelemetryServiceListAuditEventsProcedure, "GET /v1/audit", "", cluster, "set audit.file"},
			{v1.RecordServiceDeleteRecordsProcedure, "POST /v1/topics/orders/records:delete", `{"offsets":{"0":-1}}`, topic, `"deleted"`},
			{v1.GroupServiceDeleteOffsetsProcedure, "POST /v1/groups/billing/offsets:delete", `{"topics":["orders"]}`, topic, `"partition":1`},
			{v1.GroupServiceDeleteGroupsProcedure, "DELETE /v1/groups/billing", "", group, `["billing"]`},
			{v1.TopicServiceDeleteTopicsProcedure, "DELETE /v1/topics/orders", "", topic, `["orders"]`},
		}
		tried := map[string]bool{}
		bob := u
		bob.user, bob.password = "bob", "bob-secret"
		for _, c := range calls {
			tried[c.procedure] = true
			if _, response := bob.call(c.request, c.body); !strings.Contains(response, c.rejection) {
				t.Errorf("%s of who may do nothing: %s, want %s", c.request, response, c.rejection)
			}
		}
		for _, c := range calls {
			if _, response := u.call(c.request, c.body); !strings.Contains(response, c.allowed) {
				t.Errorf("%s of who may do everything: %s, want %s", c.request, response, c.allowed)
			}
		}
		for spec := range rpc.New(rpc.Options{}).Specs() {
			if !tried[spec.Procedure] {
				t.Errorf("nobody has tried who may call %s", spec.Procedure)
			}
		}
	})
}

func TestAPIAuthenticatesCaller(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin", "audit.file=audit.log",
			"admin.hosts=streambus.example", "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]")
		admin := u
		admin.user, admin.password = "admin", "admin-secret"
		u.expect("GET /v1/topics", "", 401, `"SASL_AUTHENTICATION_FAILED","number":58,"retriable":false`)
		admin.expect("GET /v1/topics", "", 200, "topics")
		for host, status := range map[string]int{"localhost:8080": 200, "127.0.0.1": 200, "[::1]:80": 200, "streambus.example": 200, "a.localhost": 200, "evil.example": 403} {
			admin.header = http.Header{"Host": {host}}
			admin.expect("GET /v1/topics", "", status, "")
		}
		admin.header = http.Header{"Origin": {"https://evil.example"}}
		admin.expect("POST /v1/topics", `{"topic":"x"}`, 403, "cross-origin")
		admin.header = http.Header{"Sec-Fetch-Site": {"same-origin"}}
		admin.expect("POST /v1/topics", `{"topic":"x"}`, 200, "x")
		admin.header = nil

		clients := connect.NewClient(connecthttp.NewTransport(bubble.HTTPClient(t), "http://"+u.address))
		_, err := v1.NewTopicServiceClient(clients).ListTopics(t.Context(), &v1.ListTopicsRequest{})
		if connect.CodeOf(err) != connect.CodeUnauthenticated {
			t.Errorf("Connect without a login: %v", err)
		}

		guesser := admin
		guesser.password = "wrong"
		for range adminauth.MaxFailures {
			guesser.expect("GET /v1/topics", "", 401, "wrong user or password")
		}
		guesser.expect("GET /v1/topics", "", 403, "wait for")
		admin.expect("GET /v1/topics", "", 403, "wait for") // the response does not reveal that the password was correct
		for reason, want := range map[string]float64{"host": 1, "origin": 1, "password": adminauth.MaxFailures} {
			if got := metricSum(t, []*Node{n}, `streambus_admin_refused_total{reason="`+reason+`"}`); got != want {
				t.Errorf("%v refusals are counted for the %s, want %v", got, reason, want)
			}
		}
		n.Audit.Close()
		log, err := n.Env.FS.ReadFile("audit.log")
		if err != nil || strings.Count(string(log), `"event":"login","principal":"User:admin","host":"127.0.0.1","listener":"ADMIN","api":"/v1/topics"`) != 1 ||
			!strings.Contains(string(log), `"event":"changed","principal":"User:admin","host":"127.0.0.1","listener":"ADMIN","client":"streambus-admin","api":"CreateTopics"`) {
			t.Errorf("%v: %s", err, log)
		}
	})
}

// An admin listener that is reachable from other machines requires authentication if the Kafka listeners are not.
func TestAPIIsNotMoreExposedThanKafka(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "admin.listener=0.0.0.0:0")
		_, port, _ := strings.Cut(strings.TrimPrefix(u.address, "[::]"), ":")
		u.address = "127.0.0.1:" + port
		u.expect("GET /v1/topics", "", 401, "log in")
		_, open := startAPI(t)
		open.expect("GET /v1/topics", "", 200, "topics")
	})
}

func TestAPIPaginationResumes(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		for _, name := range []string{"a", "c", "d", "e"} {
			u.must("POST /v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":%d}`, name, 1+len(name)%2))
		}
		var list v1.ListTopicsResponse
		read := func(query string) string {
			t.Helper()
			proto.Reset(&list)
			if err := api.ReadJSON([]byte(u.must("GET /v1/topics?"+query, "")), &list); err != nil {
				t.Fatal(err)
			}
			names := ""
			for _, topic := range list.Topics {
				names += topic.Name
			}
			return names
		}
		if got := read("pageSize=2"); got != "ac" {
			t.Errorf("first page: %s", got)
		}
		token := url.QueryEscape(list.NextPageToken)
		u.must("POST /v1/topics", `{"topic":"b"}`)
		u.must("DELETE /v1/topics/c", "")
		if got := read("pageSize=2&pageToken=" + token); got != "de" || list.NextPageToken != "" {
			t.Errorf("second page: %s, %q", got, list.NextPageToken)
		}
		if got := read("orderBy=-name&filter=B"); got != "b" {
			t.Errorf("filtered: %s", got)
		}
		u.expect("GET /v1/topics?pageSize=2&filter=x&pageToken="+token, "", 400, "belongs to another query")
		u.expect("GET /v1/groups?pageToken="+token, "", 400, "belongs to another query")
		u.expect("GET /v1/topics?pageToken=%21", "", 400, "invalid pageToken")
		u.expect("GET /v1/topics?pageSize=1001", "", 400, "between 1 and 1000")
		u.expect("GET /v1/topics?orderBy=size", "", 400, "allowed: cleanupPolicy, name, partitions, replicationFactor")
	})
}

// A dedicated controller serves the API through the brokers, and requires authentication if they do.
func TestAPIOnDedicatedController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		controller := startNode(t, env.NewMem(), "node.id=100", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0", "admin.listener=127.0.0.1:0")
		u := apiUser{t: t, address: controller.AdminAddr()}
		u.expect("GET /v1/cluster", "", 503, "no broker is active")
		join := "controller.quorum.bootstrap.servers=" + clusterAddr(t, controller)
		startNode(t, env.NewMem(), "node.id=1", "process.roles=broker", join)
		u.must("POST /v1/topics/orders/records", "hello")
		u.expect("GET /v1/topics/orders/records", "", 200, `"value":"hello"`)
		secured := []string{
			"node.id=2", "process.roles=broker", join, "listeners=PLAINTEXT://127.0.0.1:0,SECURE://127.0.0.1:0", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT",
			"sasl.enabled.mechanisms=SCRAM-SHA-512",
		}
		startNode(t, env.NewMem(), secured...)
		u.expect("GET /v1/topics", "", 401, "log in")
	})
}
