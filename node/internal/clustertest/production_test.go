package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// expectNotReady looks for texts in the production report of the command and of the console, and returns the former.
func (o onCall) expectNotReady(texts ...string) string {
	o.t.Helper()
	report, ready, err := operations.CheckProduction(o.t.Context(), o.target, nil)
	o.check(err)
	var table strings.Builder
	o.check(cli.WriteProductionReport(&table, report))
	page := o.must("GET /diagnostics/production", "")
	for _, text := range texts {
		if ready || !strings.Contains(table.String(), text) || !strings.Contains(page, text) {
			o.t.Errorf("want %q in\n%s\nand in %s", text, &table, page)
		}
	}
	return table.String()
}

func TestProductionChecksCoverEveryNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t, "default.replication.factor=1", "offsets.topic.replication.factor=2",
			"transaction.state.log.replication.factor=4", "unsafe.allow.empty.metadata=true")
		o.expectNotReady("node 2: transaction.state.log.replication.factor=4 exceeds the number of brokers, 3")
		o.expectNotReady("node 2: unsafe.allow.empty.metadata=true", "node 3: authorizer.class.name is not set", "has backup.enable=true")
		table := o.expectNotReady("node 3: default.replication.factor=1", "node 3: offsets.topic.replication.factor=2", "node 2: broker.rack is not set",
			"node 3: listener PLAINTEXT does not use TLS", "node 2: listener admin accepts clients without", "node 3: the cluster listener requires no")
		if strings.Contains(table, "not checked") || strings.Contains(table, "admin does not use TLS") {
			t.Error(table)
		}
		stopNode(t, c.nodes[3])
		if table := o.expectNotReady("node 3 reports no status"); strings.Contains(table, "passed") {
			t.Error(table)
		}
	})
}

func TestProductionChecksEachListener(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, _ := startOnCall(t, env.NewMem(), "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=OAUTHBEARER",
			"cluster.secret.optional=true", "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class="+
				"org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler")
		for check, want := range map[string]string{
			production.Authentication: "[listener PLAINTEXT accepts clients without a credential listener SASL_PLAINTEXT accepts unsigned tokens]",
			production.TLS:            "[listener PLAINTEXT does not use TLS listener SASL_PLAINTEXT does not use TLS]",
			production.ClusterSecret:  "[cluster.secret.optional=true admits nodes without a credential]",
		} {
			if got := fmt.Sprint(n.Monitor.LocalProduction().Findings[check]); got != want {
				t.Errorf("%s: got %s, want %s", check, got, want)
			}
		}
	})
}

func TestProductionChecksWhatOlderProgramsRelyOn(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, _ := startOnCall(t, env.NewMem(), "log.flush.policy=never")
		expect := func(n *Node, check string, findings int) {
			t.Helper()
			if got := n.Monitor.LocalProduction().Findings[check]; len(got) != findings {
				t.Errorf("%s: got %q, want %d findings", check, got, findings)
			}
		}
		expect(n, production.FlushPolicy, 1)
		expect(n, production.MetricsAccess, 0)

		for authentication, findings := range map[string]int{"none": 1, "required": 0} {
			secured := startNode(t, env.NewMem(), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				"admin.listener=127.0.0.1:0", "log.flush.policy=adaptive", "admin.metrics.authentication="+authentication, "super.users=User:ANONYMOUS")
			expect(secured, production.Authorization, 1)
			expect(secured, production.MetricsAccess, findings)
			expect(secured, production.FlushPolicy, 0)
		}
	})
}
