package clustertest

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

// adminTarget returns the admin API's client for a user of a node's admin listener.
func adminTarget(t *testing.T, dial rpc.Dial, user, address string) operations.Target {
	t.Helper()
	server := rpc.New(rpc.Options{Dial: dial, Topics: func(context.Context, security.Client) operations.Topics { return nil }})
	t.Cleanup(server.Close)
	who := security.Client{Principal: security.User(user), Address: netip.MustParseAddr(address)}
	target, release, err := server.Target(rpc.WithUser(t.Context(), rpc.User{Client: who}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return target
}

// The user connects through the node's own broker, while other brokers lead the partitions. Every broker must apply the
// ACLs for this user and address.
func TestAdminListenerForwardsUserIdentity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, withSecret, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin")
		admin := adminTarget(t, nodes[1].DialAdmin, "admin", "10.0.0.1")
		await(t, "three brokers", nodes[1:], func(img *controller.Image) bool { return nodes[1].countActiveBrokers() == 3 })
		if _, err := operations.CreateTopic(t.Context(), admin, operations.CreateTopicOptions{Name: "orders", Partitions: 3, ReplicationFactor: 1}); err != nil {
			t.Fatal(err)
		}
		_, err := operations.AddACLs(t.Context(), admin, operations.ACLSelection{
			Topics: []string{"orders"}, AllowPrincipals: []string{"alice"}, AllowHosts: []string{"10.0.0.7"}, Operations: []string{"read", "write", "describe"},
		})
		if err != nil {
			t.Fatal(err)
		}
		await(t, "the ACLs on all nodes", nodes[1:], func(img *controller.Image) bool {
			subject := (&security.Authorizer{}).Subject(img.Rules(), security.User("alice"))
			return subject.Allows(netip.MustParseAddr("10.0.0.7"), kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders")
		})
		alice := adminTarget(t, nodes[1].DialAdmin, "alice", "10.0.0.7")
		for partition := range int32(3) {
			r := &kgo.Record{Topic: "orders", Partition: partition, Value: []byte("hello")}
			if err := alice.Client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
				t.Errorf("partition %d: %v", partition, err)
			}
		}
		list, err := operations.DescribeTopics(t.Context(), alice, []string{"orders"})
		if err != nil || len(list) != 1 {
			t.Fatal(list, err)
		}
		leaders := map[int32]bool{}
		for _, p := range list[0].Partitions {
			leaders[p.Leader] = true
			if p.End == nil || *p.End != 1 || p.Error != "" {
				t.Errorf("%+v", p)
			}
		}
		if len(leaders) != 3 {
			t.Errorf("led by %v", leaders)
		}
		for _, unauthorized := range []operations.Target{adminTarget(t, nodes[1].DialAdmin, "alice", "10.0.0.8"), adminTarget(t, nodes[1].DialAdmin, "bob", "10.0.0.7")} {
			if _, err := operations.DescribeTopics(t.Context(), unauthorized, []string{"orders"}); !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("another user, or another address: %v", err)
			}
		}
		if _, err := nodes[1].dialBroker(t, 9, security.Client{Principal: security.User("alice")}); err == nil || !strings.Contains(err.Error(), "node 9") {
			t.Errorf("a node that is not there: %v", err)
		}
	})
}

func TestRelayedAdminChangeDoesNotTakeEffectLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		admin := adminTarget(t, nodes[2].DialAdmin, "admin", "10.0.0.1")
		create := func(name string) {
			t.Helper()
			if _, err := operations.CreateTopic(t.Context(), admin, operations.CreateTopicOptions{Name: name, Partitions: 1, ReplicationFactor: 1}); err != nil {
				t.Fatal(err)
			}
		}
		create("orders")
		conn, err := nodes[2].dialBroker(t, 1, security.Client{Principal: security.User("admin"), Address: netip.MustParseAddr("10.0.0.1")})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		time.Sleep(10 * time.Second) // a proxy holds the request
		request := &kmsg.DeleteTopicsRequest{TopicNames: []string{"orders"}, TimeoutMillis: 1000}
		err = rawconn.New(conn, conn, rawconn.Options{MaxResponseBytes: 1 << 20}).RoundTrip(request, request.ResponseKind())
		if _, exists := nodes[1].Quorum().Image().Topic("orders"); err == nil || !exists {
			t.Errorf("the late request returns %v, and the topic exists: %v", err, exists)
		}
		create("next") // a caller that still waits is served, although its connection has been idle too
	})
}

// A user who leaves a page cancels its call, which can leave a connection that has not carried a request. The broker drops the next change
// on it as possibly late, and the client must resend that change.
func TestRelayedAdminChangeSucceedsAfterACancelledCall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		await(t, "three brokers", nodes[1:], func(*controller.Image) bool { return nodes[2].countActiveBrokers() == 3 })
		page, leave := context.WithCancel(t.Context())
		defer leave()
		var dials atomic.Int32
		dial := func(ctx context.Context, who security.Client, address string) (net.Conn, error) {
			if id, _ := broker.ParseNodeAddress(address); id == 1 {
				dials.Add(1)
				leave()
			}
			return nodes[2].DialAdmin(ctx, who, address)
		}
		remote := adminTarget(t, dial, "admin", "10.0.0.1").Client.Broker(1)
		if _, err := remote.Request(page, kmsg.NewPtrListPartitionReassignmentsRequest()); !errors.Is(err, context.Canceled) {
			t.Fatalf("the cancelled call returns %v", err)
		}
		time.Sleep(5 * time.Second)
		before := dials.Load()
		request := kmsg.NewPtrDeleteRecordsRequest()
		if _, err := remote.RetriableRequest(t.Context(), request); err != nil {
			t.Errorf("the change fails: %v", err)
		}
		if after := dials.Load(); before != 1 || after != 2 {
			t.Errorf("%d connections before the change and %d after it, want one that was dropped and its replacement", before, after)
		}
	})
}
