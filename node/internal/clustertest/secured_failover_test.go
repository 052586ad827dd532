package clustertest

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestSecuredClientsKeepTheirRightsAfterALeaderFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, append(withTLS(t), withSecret, "listeners=SASL_SSL://127.0.0.1:0", "ssl.client.auth=none",
			"sasl.enabled.mechanisms=PLAIN", strings.Replace(plainUsers, "sasl_plaintext", "sasl_ssl", 1), "super.users=User:admin",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")...)
		as := func(user string) *kgo.Client {
			return client(t, nodes[1], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()), dialTLS(t, clientTLS(t)),
				kgo.SASL(plain.Auth{User: user, Pass: user[:1] + "-secret"}.AsMechanism()))
		}
		admin := as("admin")
		old := ordersOnThree(t, admin, nodes)
		acl := operations.ACLSelection{Topics: []string{"orders"}, AllowPrincipals: []string{"bob"}, Operations: []string{"write"}}
		if _, err := operations.AddACLs(t.Context(), operations.Target{Client: admin}, acl); err != nil {
			t.Fatal(err)
		}
		await(t, "the ACL", nodes[1:], func(img *controller.Image) bool { return img.Rules().Len() == 1 })
		writer := as("bob")
		produce(t, writer, "orders", "one")

		nodes[old].Server.Close() // breaks the connections before the node gives up the partition
		stopNode(t, nodes[old])
		produce(t, writer, "orders", "two")
		admin.AddConsumeTopics("orders")
		var got []string
		for len(got) < 2 {
			admin.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		if !slices.Equal(got, []string{"one", "two"}) {
			t.Errorf("the topic has %q", got)
		}
		writer.AddConsumeTopics("orders")
		if fetches := writer.PollFetches(t.Context()); !errors.Is(fetches.Err(), kerr.TopicAuthorizationFailed) {
			t.Errorf("a user without READ got %d records from the new leader (%v)", fetches.NumRecords(), fetches.Err())
		}
	})
}
