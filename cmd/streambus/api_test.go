package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/config"
)

// reads has all calls that only read. What they answer is the same by curl, by gRPC and by the command.
var reads = []struct {
	procedure, request, path string
	field                    string // that the command prints; empty: all
	command                  string // empty: there is none
	has                      string // is in the answer, so that it is no empty one
}{
	{v1.ClusterServiceDescribeClusterProcedure, `{"partitions":true,"details":true}`, "cluster?partitions=true&details=true", "", "cluster describe --partitions", `"id": 3`},
	{v1.HealthServiceGetHealthProcedure, `{"ignore":["disk_filling"]}`, "health?ignore=disk_filling", "", "cluster health --ignore disk_filling", `"state": "up"`},
	{v1.HealthServiceCheckRestartProcedure, `{"node":2,"ignore":["no_redundancy"]}`, "nodes/2/restart-check?ignore=no_redundancy", "", "cluster restart-check 2 --ignore no_redundancy", `"ready": true`},
	{v1.ProductionServiceCheckProductionProcedure, `{}`, "production-readiness", "summary", "", "failed"},
	{v1.HealthServiceListLinksProcedure, `{}`, "links", "", "", ""},
	{v1.IcebergServiceGetIcebergStatusProcedure, `{}`, "iceberg", "topics", "iceberg status", ""},
	{v1.ClusterServiceDescribeFeaturesProcedure, `{}`, "features", "", "feature describe", "metadata.version"},
	{v1.ClusterServiceCheckListenersProcedure, `{}`, "listeners:check", "", "", `"protocol": "PLAINTEXT"`},
	{v1.TopicServiceListTopicsProcedure, `{"internal":true,"details":true}`, "topics?internal=true&details=true", "topics", "topic list --internal", "__consumer_offsets"},
	{v1.TopicServiceDescribeTopicsProcedure, `{"topics":["orders"]}`, "topics/orders", "topics", "topic describe orders", "retention.ms"},
	{v1.TopicServiceDescribePartitionsProcedure, `{"topic":"orders"}`, "topics/orders/partitions", "partitions", "partition describe orders", `"replicas"`},
	{v1.TopicServiceListProducersProcedure, `{"topic":"orders"}`, "topics/orders/producers", "producers", "partition producers orders", "producerId"},
	{v1.WaitingServiceListWaitingRecordsProcedure, `{"topic":"later"}`, "topics/later/waiting", "", "topic waiting later", "tomorrow"},
	{v1.WaitingServiceListBackoffRecordsProcedure, `{"group":"share"}`, "groups/share/waiting", "records", "", ""},
	{v1.RecordServiceReadProcedure, `{"topic":"orders"}`, "topics/orders/records", "record", "consume orders --until-end", "hello"},
	{v1.SearchServiceSearchProcedure, `{"topic":"orders"}`, "topics/orders/records:search", "", "", "hello"},
	{v1.RecordServiceReadBatchesProcedure, `{"topic":"orders"}`, "topics/orders/batches", "batch", "", "hello"},
	{v1.GroupServiceListGroupsProcedure, `{"details":true}`, "groups?details=true", "groups", "group list", "streams"},
	{v1.GroupServiceDescribeGroupsProcedure, `{"groups":["consumer","share","streams","classic"]}`, "groups/classic?groups=consumer&groups=share&groups=streams", "groups",
		"group describe consumer share streams classic", "logEnd"},
	{v1.GroupServiceDescribeGroupsProcedure, `{"groups":["consumer","share","streams","classic"],"view":"members"}`,
		"groups/classic?groups=consumer&groups=share&groups=streams&view=members", "groups", "group describe consumer share streams classic --members", "memberId"},
	{v1.GroupServiceDescribeGroupsProcedure, `{"groups":["classic"],"view":"state"}`, "groups/classic?view=state", "groups", "group describe classic --state", "Stable"},
	{v1.ConfigServiceDescribeConfigsProcedure, `{"kind":"topic","names":["orders"],"all":true,"verbose":true}`, "configs/topic/orders?all=true&verbose=true", "resources",
		"config describe topic orders --all --verbose", "synonyms"},
	{v1.ConfigServiceDescribeConfigsProcedure, `{"kind":"broker","names":["2"]}`, "configs/broker/2", "resources", "config describe broker 2", "node.id"},
	{v1.ConfigServiceDescribeConfigsProcedure, `{"kind":"broker-logger","names":["2"]}`, "configs/broker-logger/2", "resources", "config describe broker-logger 2", "INFO"},
	{v1.ConfigServiceDiffConfigsProcedure, `{"kind":"topic","name":"orders"}`, "configs:diff?kind=topic&name=orders", "", "config diff topic orders", "retention.ms"},
	{v1.AccessServiceListACLsProcedure, `{}`, "acls", "acls", "acl list", "User:alice"},
	{v1.AccessServiceListUsersProcedure, `{}`, "users", "users", "user list", "SCRAM-SHA-512"},
	{v1.AccessServiceListOperationsProcedure, `{"topics":["orders"]}`, "operations?topics=orders", "topics", "", "ALTER_CONFIGS"},
	{v1.AccessServiceListQuotasProcedure, `{}`, "quotas", "quotas", "quota list", "producer_byte_rate"},
	// The rates of a client would change between two reads.
	{v1.ClientServiceListClientsProcedure, `{"principal":"absent"}`, "clients?principal=absent", "clients", "", ""},
	{v1.TransactionServiceListTransactionsProcedure, `{}`, "transactions", "transactions", "txn list", "Ongoing"},
	{v1.TransactionServiceDescribeTransactionsProcedure, `{"transactionalIds":["payments"]}`, "transactions/payments", "transactions", "txn describe payments", "orders"},
	{v1.TransactionServiceFindHangingTransactionsProcedure, `{"partitions":["orders"]}`, "transactions:hanging?partitions=orders", "transactions", "txn find-hanging orders", ""},
	{v1.TelemetryServiceListMetricsProcedure, `{"filter":"streambus_active_controller"}`, "metrics?filter=streambus_active_controller", "metrics", "", "streambus_active_controller"},
	{v1.TelemetryServiceReadHistoryProcedure, `{"metrics":["size"],"from":"2026-01-01","stepSeconds":86400}`, "history?metrics=size&from=2026-01-01&stepSeconds=86400", "series", "", ""},
	{v1.TelemetryServiceListSlowRequestsProcedure, `{}`, "requests:slow", "requests", "", ""},
	{v1.TelemetryServiceListAuditEventsProcedure, `{"events":["changed"],"filter":"createacls"}`, "audit?events=changed&filter=createacls", "events", "", "ANONYMOUS"},
	{v1.BundleServiceCollectBundleProcedure, `{}`, "bundle", "errors", "", ""}, // its files tell of the moment
}

func TestReadsAreTheSameByCurlGRPCAndCommand(t *testing.T) {
	addresses, admin := threeNodes(t)
	fillCluster(t, addresses, admin)
	must(t, "", "cluster", "health", "--exit-when-healthy", "--ignore=disk_filling", "--max-wait=2m", "-b", addresses)
	tried := map[string]bool{}
	for _, c := range reads {
		tried[c.procedure] = true
		byCurl := steadyJSON(t, httpGet(t, admin, "/v1/"+c.path), c.field)
		byGRPC := steadyJSON(t, callGRPC(t, admin, c.procedure, c.request), c.field)
		if byGRPC != byCurl || !strings.Contains(byCurl, c.has) {
			t.Errorf("%s has to tell of %s:\ncurl %s\ngRPC %s", c.path, c.has, byCurl, byGRPC)
		}
		if c.command == "" {
			continue
		}
		printed := must(t, "", append(strings.Fields(c.command), "-b", addresses, "-o", "json")...)
		printed = strings.ReplaceAll(printed, `"client-id": null`, `"defaultClientId": true`) // a quota's default, as Kafka's tools show it
		if byCommand := steadyJSON(t, []byte(printed), ""); byCommand != byCurl {
			t.Errorf("%s:\ncurl %s\nstreambus %s: %s", c.path, byCurl, c.command, byCommand)
		}
	}
	forEachMethod(func(procedure string, m protoreflect.MethodDescriptor) {
		o := m.Options().(*descriptorpb.MethodOptions)
		if o.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS && !tried[procedure] {
			t.Errorf("%s is not compared", procedure)
		}
	})
}

// threeNodes starts a cluster. It returns the addresses of its brokers, and that of an admin listener.
func threeNodes(t *testing.T) (brokers, admin string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	first := l.Addr().String()
	_ = l.Close()
	secret := filepath.Join(t.TempDir(), "cluster.secret")
	if err := os.WriteFile(secret, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600); err != nil {
		t.Fatal(err)
	}
	var addresses []string
	for id := 1; id <= 3; id++ {
		flags := map[string]string{
			"node.id": fmt.Sprint(id), "log.dirs": filepath.Join(t.TempDir(), "data"), "listeners": "PLAINTEXT://127.0.0.1:0", "cluster.listener": first, "admin.listener": "127.0.0.1:0",
			"audit.file": filepath.Join(t.TempDir(), "audit.log"), "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users": "User:ANONYMOUS;User:admin", "cluster.scram.users": "SCRAM-SHA-512=[name=admin,password=admin-secret]", "log.flush.policy": "never",
			"cluster.secret.file": secret,
			// Otherwise the streams group changes its state between two reads.
			"group.streams.initial.rebalance.delay.ms": "0",
		}
		if id > 1 {
			flags["cluster.listener"], flags["controller.quorum.bootstrap.servers"] = "127.0.0.1:0", first
			delete(flags, "cluster.scram.users")
		}
		cfg, _, err := config.Load(config.Sources{Flags: flags})
		if err != nil {
			t.Fatal(err)
		}
		n, err := startNode(t.Context(), cfg, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = n.Stop(t.Context()) })
		addresses = append(addresses, n.Addr())
		admin = n.(interface{ AdminAddr() string }).AdminAddr()
	}
	return strings.Join(addresses, ","), admin
}

// fillCluster makes something of every kind that there is to read.
func fillCluster(t *testing.T, addresses, admin string) {
	t.Helper()
	b := "-b=" + addresses
	must(t, "", "topic", "create", "orders", "--partitions", "4", "--replication-factor", "3", "--config", "retention.ms=100000000", b)
	must(t, "hello\nworld\n", "produce", "orders", b)
	must(t, "", "topic", "create", "later", "--config", "delivery.delay.ms=86400000", b)
	must(t, "tomorrow\n", "produce", "later", b)
	must(t, "", "acl", "add", "--topic", "orders", "--allow-principal", "alice", "--operation", "read", b)
	must(t, "", "quota", "set", "--user", "alice", "--client-defaults", "producer_byte_rate=1000000", b)
	open := func(o ...kgo.Opt) *kgo.Client {
		c, err := kgo.NewClient(append(o, kgo.SeedBrokers(strings.Split(addresses, ",")...))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	classic := open(kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err := classic.PollFetches(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	if err := classic.CommitUncommittedOffsets(t.Context()); err != nil {
		t.Fatal(err)
	}
	payments := open(kgo.TransactionalID("payments"), kgo.DefaultProduceTopic("orders"))
	if err := payments.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := payments.ProduceSync(t.Context(), kgo.StringRecord("paid")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	member, topics := "AAAAAAAAAAAAAAAAAAAAAQ", []string{"orders"}
	consumer := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	consumer.Group, consumer.MemberID, consumer.SubscribedTopicNames, consumer.RebalanceTimeoutMillis = "consumer", member, topics, 60_000
	consumer.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	share := kmsg.NewPtrShareGroupHeartbeatRequest()
	share.GroupID, share.MemberID, share.SubscribedTopicNames = "share", member, topics
	streams := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	streams.Group, streams.MemberID, streams.ProcessID, streams.RebalanceTimeoutMillis = "streams", member, kmsg.StringPtr("p"), 60_000
	streams.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{{SubtopologyID: "0", SourceTopics: topics}},
	}
	streams.ActiveTasks, streams.StandbyTasks, streams.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	plain := open(kgo.MaxVersions(nil)) // it does not know where the requests of streams groups belong
	if err := plain.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, join := range []kmsg.Request{consumer, share, streams} {
		joinGroup(t, plain, join)
	}
}

// joinGroup sends a heartbeat to one broker after the other until the group's coordinator takes it.
func joinGroup(t *testing.T, c *kgo.Client, join kmsg.Request) {
	t.Helper()
	last := ""
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for id := int32(1); id <= 3; id++ {
			resp, err := c.Broker(int(id)).Request(t.Context(), join)
			if err != nil {
				t.Fatalf("%T: %v", join, err)
			}
			text, _ := json.Marshal(resp)
			if last = string(text); strings.Contains(last, `"ErrorCode":0`) {
				return
			}
		}
	}
	t.Fatalf("%T: %s", join, last)
}

func httpGet(t *testing.T, admin, path string) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+admin+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("admin", "admin-secret")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("%s: %s %v %s", path, resp.Status, err, body)
	}
	return body
}

func forEachMethod(do func(procedure string, m protoreflect.MethodDescriptor)) {
	protoregistry.GlobalFiles.RangeFilesByPackage("streambus.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				do(fmt.Sprintf("/%s/%s", s.FullName(), s.Methods().Get(j).Name()), s.Methods().Get(j))
			}
		}
		return true
	})
}

// callGRPC makes a call with gRPC's frames, and returns its answers as JSON, a line each.
func callGRPC(t *testing.T, admin, procedure, request string) (lines []byte) {
	t.Helper()
	var method protoreflect.MethodDescriptor
	forEachMethod(func(name string, m protoreflect.MethodDescriptor) {
		if name == procedure {
			method = m
		}
	})
	message := func(d protoreflect.MessageDescriptor) proto.Message {
		mt, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		if err != nil {
			t.Fatal(err)
		}
		return mt.New().Interface()
	}
	m := message(method.Input())
	if err := api.ReadJSON([]byte(request), m); err != nil {
		t.Fatal(err)
	}
	data, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data))), data...)
	protocols := &http.Protocols{}
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: protocols}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+admin+procedure, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	req.SetBasicAuth("admin", "admin-secret")
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if status := resp.Trailer.Get("Grpc-Status"); err != nil || status != "0" {
		t.Errorf("%s: %v, status %q %s", procedure, err, status, resp.Trailer.Get("Grpc-Message"))
	}
	for len(answer) >= 5 {
		size := binary.BigEndian.Uint32(answer[1:])
		m := message(method.Output())
		if err := proto.Unmarshal(answer[5:5+size], m); err != nil {
			t.Fatal(err)
		}
		lines, answer = append(api.AppendJSON(lines, m), '\n'), answer[5+size:]
	}
	return lines
}

// moving are fields that go on between two requests.
var moving = []string{"endOffset", "highWatermark", "lastFetch", "lastCaughtUp", "durationMs", "lastTimestamp", "freeBytes", "disk", "checkedAt", "disks"}

// tookSoLong matches a duration, which differs in each response.
var tookSoLong = regexp.MustCompile(` in [0-9.]+(ns|µs|ms|s)\b`)

// steadyJSON returns JSON in a canonical order, without empty values and moving fields. If the response has a field of
// the given name, it returns only that field. The lines of a stream are sorted.
func steadyJSON(t *testing.T, text []byte, field string) string {
	t.Helper()
	var lines []string
	for in := json.NewDecoder(bytes.NewReader(text)); ; {
		var v any
		if err := in.Decode(&v); err == io.EOF {
			break
		} else if err != nil {
			t.Fatalf("%v: %s", err, text)
		}
		if object, ok := v.(map[string]any); ok && field != "" {
			if inner, ok := object[field]; ok {
				v = inner
			} else if object["progress"] != nil {
				continue
			}
		}
		line, err := json.MarshalIndent(withValue(v), "", " ")
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, tookSoLong.ReplaceAllString(string(line), ""))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// withValue removes what has no value: the command line leaves out some of these fields, and the API others.
func withValue(v any) any {
	switch v := v.(type) {
	case map[string]any:
		if d, ok := v["diagnosis"].(map[string]any); ok { // it changes as records wait
			v["diagnosis"] = d["state"] != nil
		}
		for k, x := range v {
			if v[k] = withValue(x); v[k] == nil || slices.Contains(moving, k) {
				delete(v, k)
			}
		}
		if len(v) == 0 {
			return nil
		}
	case []any:
		for i := range v {
			v[i] = withValue(v[i])
		}
		if len(v) == 0 {
			return nil
		}
	case string:
		if v == "" {
			return nil
		}
	case bool:
		if !v {
			return nil
		}
	case float64:
		if v == 0 {
			return nil
		}
	}
	return v
}
