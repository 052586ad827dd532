package clustertest

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/extension/consistency"
	"github.com/streambus/streambus/internal/extension/keyrefresh"
	"github.com/streambus/streambus/internal/extension/losses"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// privateRequests has a request for each ACL of each call.
var privateRequests = map[*extension.Call]map[kmsg.ACLOperation]any{
	extension.Link: {
		kmsg.ACLOperationDescribe:      operations.LinkRequest{Op: "describe"},
		kmsg.ACLOperationAlter:         operations.LinkRequest{Op: "delete", Name: "missing"},
		kmsg.ACLOperationClusterAction: operations.LinkRequest{Op: "report", Name: "missing"},
	},
	extension.Health: {
		kmsg.ACLOperationDescribe:        health.Request{},
		kmsg.ACLOperationDescribeConfigs: health.Request{Production: true},
		kmsg.ACLOperationClusterAction:   health.Request{Local: true},
	},
	extension.Clients: {
		kmsg.ACLOperationDescribe:      clientlist.Request{Principal: "another"},
		kmsg.ACLOperationClusterAction: clientlist.Request{Local: true},
	},
	extension.ImportBack: {kmsg.ACLOperationAlterConfigs: extension.Raw(operations.AskPlan)},
	extension.Verify: {
		kmsg.ACLOperationDescribe: consistency.Request{Op: consistency.OpPlan},
		kmsg.ACLOperationAlter:    consistency.Request{Op: consistency.OpCheck, Topic: "missing", Repair: true},
	},
	extension.RefreshKeys: {
		kmsg.ACLOperationAlter:         keyrefresh.Request{},
		kmsg.ACLOperationClusterAction: keyrefresh.Request{Local: true},
	},
	extension.PossibleLosses: {
		kmsg.ACLOperationDescribe: losses.Request{},
		kmsg.ACLOperationAlter:    losses.Request{Dismiss: true},
	},
	extension.CoordinatorDiagnosis: {kmsg.ACLOperationClusterAction: struct{}{}},

	extension.IcebergTakeOver: {kmsg.ACLOperationAlter: struct{}{}},
	extension.ExplainACL:      {kmsg.ACLOperationDescribe: struct{}{}},
	extension.ForkTimeline:    {kmsg.ACLOperationAlter: operations.ForkTimelineOptions{}},
	extension.EndGrowth:       {kmsg.ACLOperationAlter: struct{}{}},
	extension.SyncLatency:     {kmsg.ACLOperationClusterAction: struct{}{}},
	extension.VerifyReplica:   {kmsg.ACLOperationClusterAction: struct{}{}},
}

// clusterGrants are the operations on the cluster that each user may perform, apart from the super user admin.
var clusterGrants = map[string][]kmsg.ACLOperation{
	"nobody":     nil,
	"viewer":     {kmsg.ACLOperationDescribe},
	"auditor":    {kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs},
	"operator":   {kmsg.ACLOperationDescribe, kmsg.ACLOperationAlter},
	"configurer": {kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs}, // DescribeLogDirs itself needs DESCRIBE
	"node":       {kmsg.ACLOperationClusterAction},
}

// startWithACLUsers returns a connection for admin and for each user in clusterGrants.
func startWithACLUsers(t *testing.T) map[string]*kgo.Broker {
	users := slices.AppendSeq([]string{"admin"}, maps.Keys(clusterGrants))
	var credentials []string
	for _, user := range users {
		credentials = append(credentials, "SCRAM-SHA-256=[name="+user+",password=secret]")
	}
	n := startNode(t, env.NewMem(), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256", "socket.request.max.bytes=110000000",
		"cluster.scram.users="+strings.Join(credentials, "\n"))
	brokers := map[string]*kgo.Broker{}
	var admin *kadm.Client
	for _, user := range users {
		c := client(t, n, kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha256Mechanism()), kgo.BrokerMaxWriteBytes(110_000_000),
			kgo.RequestTimeoutOverhead(time.Minute))
		brokers[user] = c.SeedBrokers()[0]
		if user == "admin" {
			admin = kadm.NewClient(c)
		}
		for _, operation := range clusterGrants[user] {
			acl := kadm.NewACLs().Allow("User:" + user).AllowHosts().Clusters().Operations(operation).ResourcePatternType(kadm.ACLPatternLiteral)
			if results, err := admin.CreateACLs(t.Context(), acl); err != nil || results[0].Err != nil {
				t.Fatalf("granting %v to %s: %v, %v", operation, user, results, err)
			}
		}
	}
	return brokers
}

func TestPrivateCalls(t *testing.T) {
	t.Parallel()
	as := startWithACLUsers(t)
	older, err := kfake.NewCluster(kfake.NumBrokers(1)) // ignores unknown tags, as Apache Kafka and older releases do
	if err != nil {
		t.Fatal(err)
	}
	defer older.Close()
	olderClient, err := kgo.NewClient(kgo.SeedBrokers(older.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer olderClient.Close()

	for _, call := range extension.Calls {
		do := func(to *kgo.Broker, request any) error {
			return call.Do(t.Context(), to, request, new(json.RawMessage))
		}
		t.Run(call.Name+"/unauthorized", func(t *testing.T) {
			for _, operation := range call.ACLs {
				request, ok := privateRequests[call][operation]
				if !ok {
					t.Fatalf("privateRequests has no request that needs %v", operation)
				}
				for user, broker := range as {
					allowed := user == "admin" || slices.Contains(clusterGrants[user], operation)
					err := do(broker, request)
					if errors.Is(err, kerr.ClusterAuthorizationFailed) == allowed || errors.Is(err, call.ErrUnsupported) {
						t.Errorf("a request that needs %v from the user %s: %v; want allowed = %v", operation, user, err, allowed)
					}
				}
			}
		})
		t.Run(call.Name+"/oversized", func(t *testing.T) {
			request := extension.Raw(strings.Repeat(" ", call.MaxRequestBytes+1))
			if _, err := call.Encode(request); err == nil {
				t.Error("the sender accepts the request")
			}
			unchecked := *call
			unchecked.MaxRequestBytes++
			if err := unchecked.Do(t.Context(), as["admin"], request, nil); err == nil || !strings.Contains(err.Error(), "more than the limit") {
				t.Errorf("got %v, want the broker to name the limit", err)
			}
		})
		t.Run(call.Name+"/older peer", func(t *testing.T) {
			if err := do(olderClient.SeedBrokers()[0], struct{}{}); !errors.Is(err, call.ErrUnsupported) {
				t.Errorf("got %v, want %v", err, call.ErrUnsupported)
			}
		})
	}
}

// The bytes are what released commands and nodes send.
func TestPrivateCallEncodingIsStable(t *testing.T) {
	for _, c := range []struct {
		call       *extension.Call
		version    int16
		request    any
		head, body string
	}{
		{extension.Link, 0, operations.LinkRequest{Op: "describe"}, "0001ae4e11", `{"op":"describe"}`},
		{extension.Health, 0, health.Request{Local: true}, "0001cc4e0e", `{"local":true}`},
		{extension.ImportBack, 4, extension.Raw(operations.AskPlan), "0101b84e04", "plan"},
	} {
		req, err := c.call.Encode(c.request)
		if err != nil {
			t.Fatal(err)
		}
		req.SetVersion(c.version)
		if got, want := hex.EncodeToString(req.AppendTo(nil)), c.head+hex.EncodeToString([]byte(c.body)); got != want {
			t.Errorf("%s: %s, want %s", c.call.Name, got, want)
		}
	}
	if extension.Link.Tag != kafkaproto.TagLink || extension.ImportBack.Tag != kafkaproto.TagImportBack ||
		extension.ImportBack.ErrorTag != kafkaproto.TagImportBackRefused {
		t.Error("the table differs from the tags that kafkaproto exports")
	}
}
