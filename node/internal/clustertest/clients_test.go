package clustertest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// listClients returns what `client list` prints as JSON, by client id, and as a table.
func listClients(t *testing.T, through *kgo.Client, o operations.ListClientsOptions) (byID map[string]clientlist.Client, table string, err error) {
	t.Helper()
	list, err := operations.ListClients(t.Context(), operations.Target{Client: through}, o)
	if list == nil {
		return nil, "", err
	}
	var asJSON, asTable bytes.Buffer
	var resp clientlist.Response
	if err := errors.Join(cli.Print(&asJSON, cli.JSON, cli.WithTable(list, cli.WriteClientList)), cli.Print(&asTable, cli.Table, cli.WithTable(list, cli.WriteClientList)), json.Unmarshal(asJSON.Bytes(), &resp)); err != nil {
		t.Fatal(err)
	}
	byID = map[string]clientlist.Client{}
	for _, c := range resp.Clients {
		if _, twice := byID[c.ID]; twice {
			t.Errorf("%q is listed twice:\n%s", c.ID, &asTable)
		}
		byID[c.ID] = c
	}
	return byID, asTable.String(), err
}

// listRecipients notes whether a request for the list was sent to a broker other than a bootstrap broker.
type listRecipients struct{ discovered atomic.Bool }

func (l *listRecipients) OnBrokerWrite(broker kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == extension.Clients.API.Int16() && broker.NodeID >= 0 {
		l.discovered.Store(true)
	}
}

func TestClientListHasTheCodecOfAGatewaysUploads(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		producer := client(t, z.nodes[1], append(z.via(1).Opts(), kgo.ClientID("uploader"), kgo.ProducerBatchCompression(kgo.ZstdCompression()))...)
		z.check(producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 1000)}).FirstErr())
		all, table, err := listClients(t, producer, operations.ListClientsOptions{})
		if w := all["uploader"].Writes; err != nil || len(w) != 1 || fmt.Sprint(w[0].Codecs, w[0].Acks, w[0].Records, w[0].Batches) != "[zstd] [all] 1 1" {
			t.Errorf("%v: %+v\n%s", err, w, table)
		}
	})
}

func TestClientsOfThreeNodesAreMerged(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t, "admin.listener=127.0.0.1:0")
		direct := client(t, g.nodes[1], kgo.ClientID("direct"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		behindGateway := g.client(kgo.ClientID("behind-gateway"), kgo.ConsumeTopics("orders"))
		for p := range int32(3) {
			for _, c := range []*kgo.Client{direct, behindGateway} {
				if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: p, Value: []byte("x")}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
		}
		for n := 0; n < 6; {
			n += behindGateway.PollFetches(t.Context()).NumRecords()
		}
		web := apiUser{t: t, address: g.nodes[2].AdminAddr()}
		web.must("POST /v1/topics/orders/records?partition=0", "x")
		web.must("POST /v1/topics", `{"topic":"replicated","replicationFactor":3}`)
		produce(t, client(t, g.nodes[1], kgo.ClientID("replicated")), "replicated", "x")
		if err := g.nodes[1].Responds(); err != nil {
			t.Fatal(err)
		}

		all, table, err := listClients(t, behindGateway, operations.ListClientsOptions{})
		if err != nil || strings.Contains(table, "broker-") || strings.Contains(table, "watchdog") || strings.Contains(table, "ERROR") {
			t.Errorf("%v:\n%s", err, table)
		}
		for id, want := range map[string]string{"direct": "[PLAINTEXT] 3 0", "behind-gateway": "[ONE] 3 1", "streambus-admin": "[ADMIN] 1 0"} {
			c := all[id]
			if len(c.Writes) != 1 || fmt.Sprint(c.Listeners, c.Writes[0].Records, len(c.Reads)) != want || c.Host != "127.0.0.1" || len(c.Software) != 1 {
				t.Errorf("%s: %+v, want %s", id, c, want)
			}
		}
		if nodes := all["direct"].Nodes; !slices.Equal(nodes, []int32{1, 2, 3}) {
			t.Errorf("direct has used the brokers %v", nodes)
		}
		if first, table, err := listClients(t, direct, operations.ListClientsOptions{Topic: "orders", Limit: 1}); err != nil || first["behind-gateway"].ID == "" || !strings.Contains(table, "Only the first 1") {
			t.Errorf("with a limit: %v:\n%s", err, table)
		}
		if _, _, err := listClients(t, direct, operations.ListClientsOptions{Topic: "ordres"}); !errors.Is(err, kerr.UnknownTopicOrPartition) {
			t.Errorf("a misspelled topic: %v", err)
		}

		var recipients listRecipients
		operator := client(t, g.nodes[1], kgo.WithHooks(&recipients))
		produce(t, operator, "replicated", "x") // it now knows all brokers
		if _, _, err := listClients(t, operator, operations.ListClientsOptions{}); err != nil || recipients.discovered.Load() {
			t.Errorf("the list was not requested from the bootstrap broker: %v", err)
		}

		stopNode(t, g.nodes[3])
		all, table, err = listClients(t, client(t, g.nodes[1], kgo.ClientID("later")), operations.ListClientsOptions{})
		if err == nil || !strings.Contains(err.Error(), "clients of broker 3 are missing") || all["direct"].Writes[0].Records != 2 {
			t.Errorf("without a broker: %v:\n%s", err, table)
		}
		web.expect("GET /v1/clients", "", 200, `"name":"BROKER_NOT_AVAILABLE"`)
		web.expect("GET /topics/orders/clients", "", 200, "clients of broker 3 are missing")
	})
}

func TestClientListNamesCausesAndHidesResources(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		var users []string
		for _, user := range []string{"admin", "app", "viewer"} {
			users = append(users, "SCRAM-SHA-256=[name="+user+",password=secret]")
		}
		n, web := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256", "cluster.scram.users="+strings.Join(users, "\n"))
		as := func(user, password, id string, opts ...kgo.Opt) *kgo.Client {
			return client(t, n, append(opts, kgo.ClientID(id), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()), kgo.ProducerBatchCompression())...)
		}
		admin, viewer := as("admin", "secret", "admin"), as("viewer", "secret", "viewer")
		web.user, web.password = "admin", "secret"
		web.must("POST /v1/topics", `{"topic":"orders","partitions":1}`)
		web.must("POST /v1/topics", `{"topic":"classified","partitions":1,"configs":{"max.message.bytes":"500"}}`)
		web.must("PATCH /v1/quotas", `{"clientId":"greedy","set":{"producer_byte_rate":1000}}`)
		for _, acl := range []*kadm.ACLBuilder{
			kadm.NewACLs().Allow("User:viewer").Clusters().Topics("orders").Operations(kadm.OpDescribe),
			kadm.NewACLs().Allow("User:app").Topics("orders").Operations(kadm.OpDescribe),
			kadm.NewACLs().Allow("User:app").Topics("classified").Operations(kadm.OpWrite),
		} {
			if _, err := kadm.NewClient(admin).CreateACLs(t.Context(), acl.AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral)); err != nil {
				t.Fatal(err)
			}
		}
		send := func(c *kgo.Client, topic string, bytes int, want error) {
			t.Helper()
			if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, bytes)}).FirstErr(); !errors.Is(err, want) {
				t.Fatalf("producing to %s: %v, want %v", topic, err, want)
			}
		}
		const hostile = "<b>\x1b[2J"
		oversized, denied := as("app", "secret", "oversized"), as("app", "secret", hostile)
		send(oversized, "classified", 10, nil)
		send(oversized, "classified", 1000, kerr.MessageTooLarge)
		send(denied, "orders", 10, kerr.TopicAuthorizationFailed)
		_, _ = kadm.NewClient(denied).FetchOffsets(t.Context(), "classified-group")
		send(as("admin", "secret", "greedy"), "orders", 20_000, nil)
		if as("app", "wrong", "forgetful").Ping(t.Context()) == nil {
			t.Fatal("a wrong password was accepted")
		}
		sharer := as("admin", "secret", "sharer", kgo.ShareGroup("jobs"), kgo.ConsumeTopics("orders"))
		go sharer.PollFetches(t.Context())
		testwait.Until(t, "the share consumer is a reader", func() bool {
			time.Sleep(time.Second)
			readers, _, _ := listClients(t, admin, operations.ListClientsOptions{Topic: "orders"})
			return len(readers["sharer"].Reads) == 1
		})

		all, table, err := listClients(t, admin, operations.ListClientsOptions{})
		for _, want := range []string{
			"topic classified", "larger than max.message.bytes, 500", "no WRITE permission", "group classified-group", "exceeds its producer_byte_rate quota",
			`user "app": Authentication failed`, `"<b>\x1b[2J"`,
		} {
			if err != nil || !strings.Contains(table, want) {
				t.Errorf("%v: the table lacks %s:\n%s", err, want, table)
			}
		}
		if !strings.Contains(strings.Join(strings.Fields(table), " "), "oversized 127.0.0.1 User:app MESSAGE_TOO_LARGE") {
			t.Errorf("an error lacks its principal:\n%s", table)
		}
		if all["greedy"].ThrottleMs == 0 || all["forgetful"].Principal != "" || len(all["sharer"].Errors) > 0 || strings.Contains(table, "ANONYMOUS") {
			t.Errorf("got:\n%s", table)
		}

		all, table, err = listClients(t, viewer, operations.ListClientsOptions{Principal: "app"})
		if err != nil || len(all) != 2 || strings.Contains(fmt.Sprint(all), "classified") || !strings.Contains(table, "topic orders") {
			t.Errorf("as a viewer: %v:\n%s", err, table)
		}
		for _, topic := range []string{"classified", "missing"} {
			if _, _, err := listClients(t, viewer, operations.ListClientsOptions{Topic: topic}); !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("filtering by %s: %v", topic, err)
			}
		}
		all, table, err = listClients(t, denied, operations.ListClientsOptions{})
		if err != nil || len(all) != 2 || !strings.Contains(table, "group classified-group") || !strings.Contains(table, `Only the clients of "User:app"`) {
			t.Errorf("without DESCRIBE on the cluster: %v:\n%s", err, table)
		}
		if _, _, err := listClients(t, denied, operations.ListClientsOptions{Principal: "admin"}); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("another principal without DESCRIBE on the cluster: %v", err)
		}
		if _, table, err := listClients(t, admin, operations.ListClientsOptions{ByPrincipal: true, Principal: "app"}); err != nil || strings.Count(table, "User:app") != 5 {
			t.Errorf("want one sum and its four errors: %v:\n%s", err, table)
		}

		for _, page := range []string{"/clients", "/topics/orders/clients", "/client?id=%3Cb%3E%1B%5B2J"} {
			web.user = "viewer"
			text := web.must("GET "+page, "")
			if !strings.Contains(text, "&lt;b&gt;") || !strings.Contains(text, "no WRITE permission") || strings.Contains(text, hostile) || strings.Contains(text, "classified") {
				t.Errorf("%s: %s", page, text)
			}
		}
		if all, table, _ := listClients(t, admin, operations.ListClientsOptions{Principal: "viewer", ID: new("streambus-admin")}); len(all) != 1 || len(all["streambus-admin"].Errors) > 0 {
			t.Errorf("the pages have left errors:\n%s", table)
		}
		web.expect("GET /clients?byHost=true", "", 200, "127.0.0.1")
		web.expect("GET /v1/clients?id=greedy", "", 200, `"acks":["all"]`)
		web.expect("GET /v1/clients?host=shop", "", 400, "is not an IP address")
		web.expect("GET /clients?byPrincipal=true", "", 200, "User:admin")
		web.expect("GET /v1/clients?byHost=true&byPrincipal=true", "", 400, "not by both")
		web.expect("GET /metrics", "", 200, `streambus_principal_throttle_seconds_total{principal="User:admin"}`)
		web.user = "app"
		web.expect("GET /v1/clients?byHost=true", "", 200, `"onlyPrincipal":"User:app"`)
		for _, page := range []string{"/clients", "/clients?byPrincipal=true", "/topics/orders/clients", "/client?id=greedy"} {
			if text := web.must("GET "+page, ""); !strings.Contains(text, "Only the clients of User:app") || strings.Contains(text, "User:admin") {
				t.Errorf("%s: %s", page, text)
			}
		}
	})
}

func TestClientListReportsThatKafkaLacksIt(t *testing.T) {
	kafka, err := kfake.NewCluster(kfake.NumBrokers(2))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	list, err := operations.ListClients(t.Context(), operations.Target{Bootstrap: kafka.ListenAddrs()}, operations.ListClientsOptions{})
	if list != nil || !errors.Is(err, extension.Clients.ErrUnsupported) {
		t.Errorf("got %v, %v", list, err)
	}
}
