package clustertest

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestRegistryTopicNeedsClusterPermission(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem(), append(brokersLogin("pw"), "admin.listener=127.0.0.1:0", "schema.registry.listener=127.0.0.1:0", "super.users=User:admin",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="pw" user_bob="pw";`)...)
		as := func(user string) *kgo.Client {
			return client(t, n, kgo.SASL(plain.Auth{User: user, Pass: "pw"}.AsMechanism()))
		}
		admin := kadm.NewClient(as("admin"))
		bob := kadm.NewClient(as("bob"))
		if _, err := admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:bob").Topics("*").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)); err != nil {
			t.Fatal(err)
		}

		req := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new(topicconfig.Topic)}, {Topic: new(".schemas")}, {Topic: new("orders")}}}
		if _, err := req.RequestWith(t.Context(), as("bob")); err != nil {
			t.Fatal(err)
		}
		topicID(t, n, "orders")
		if _, err := bob.CreateTopic(t.Context(), 1, 1, nil, topicconfig.Topic); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("creation with topic permissions only: %v", err)
		}
		if _, err := admin.CreateTopic(t.Context(), 1, 1, nil, topicconfig.Topic); err != nil {
			t.Fatalf("creation by an administrator: %v", err)
		}
		results, err := bob.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: topicconfig.OwnerKey}}, topicconfig.Topic)
		if err != nil || !errors.Is(results[0].Err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("a change of the owner with topic permissions only: %v, %v", results, err)
		}
	})
}
