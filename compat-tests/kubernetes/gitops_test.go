//go:build kubernetes

package kubernetes

import (
	"bytes"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

const (
	scramUser = "{authentication: {type: scram-sha-512}}"
	tlsUser   = "{authentication: {type: tls}}"
)

func TestPruneAndReinstallKeepTopicsAndUsers(t *testing.T) {
	r := newSecuredRelease(t)
	r.install("{replicas: 1, operator: {topics: {delete: true}, users: {gracePeriodSeconds: 60}}}")
	r.cli("topic", "create", "orders", "--config", "max.message.bytes=10485760")
	r.applyResource("KafkaTopic", "orders", "{}")
	r.applyResource("KafkaUser", "app", scramUser)
	r.produceAndConsume(adminLogin, "orders")
	password := r.password("app")
	restore := func() {
		t.Helper()
		r.applyResource("KafkaTopic", "renamed", "{topicName: orders}")
		r.applyResource("KafkaUser", "app", scramUser)
		r.consume(adminLogin, "orders")
		r.awaitAccess(scramLogin("app", password), "orders", kerr.TopicAuthorizationFailed)
		r.find(`(10485760)`, r.cli("config", "describe", "topic", "orders"))
	}

	t.Log("prune, then apply, as Argo CD does")
	r.kubectl("delete", "--cascade=foreground", "sbtopic/orders", "sbuser/app")
	restore()
	r.awaitText("orders was not deleted", r.operatorEvents)
	r.awaitText("app was not deleted", r.operatorEvents)

	t.Log("uninstall together with the resources, and install again")
	r.must(execute("", "helm", "uninstall", "streambus", "--namespace", r.namespace, "--wait", "--cascade=foreground"))
	r.kubectl("delete", "--wait=false", "sbtopic/renamed", "sbuser/app")
	r.install("operator: {topics: {gracePeriodSeconds: 0}, users: {gracePeriodSeconds: 0}}")
	r.kubectl("wait", "--for=delete", "--timeout="+waitTimeout.String(), "sbtopic/renamed", "sbuser/app")
	r.awaitText("streambus_operator_orphaned_user 1", r.operatorMetrics)
	r.awaitText("app keeps its access", r.operatorEvents)
	r.awaitOperator()
	restore()

	t.Log("without finalizers")
	r.upgrade("operator: {finalizers: false}")
	r.awaitText("[][]", func() (string, error) {
		return r.tryKubectl("get", "sbtopic/renamed", "sbuser/app", "--output=jsonpath={range .items[*]}[{.metadata.finalizers}]{end}")
	})
	r.kubectl("delete", "sbuser/app")
	r.awaitAccess(scramLogin("app", password), "orders", kerr.SaslAuthenticationFailed)
	r.kubectl("delete", "namespace", r.namespace, "--timeout="+waitTimeout.String())
}

func TestRevocationSurvivesEditsOfUsers(t *testing.T) {
	r := newSecuredRelease(t)
	version, err := os.ReadFile("../../cmd/streambus/VERSION")
	r.must("", err)
	r.chart = lastReleaseChart(r)
	r.install("{replicas: 1, operator: {image: {repository: example.test/streambus-operator, tag: " + strings.TrimSpace(string(version)) + "}}}")
	r.chart = currentChart
	r.applyResource("KafkaUser", "alice", scramUser)

	t.Log("an upgrade with an edited Secret, and another first super user")
	r.setAdminPassword("edited")
	r.must(r.helm("upgrade", "{sasl: {superUsers: [alice]}, topics: [{name: orders}]}", "--wait"))
	r.find("(orders)", r.cli("topic", "list"))
	first := scramLogin("alice", r.password("alice"))
	r.produceAndConsume(first, "orders")

	t.Log("rotation and removal of the only super user")
	r.kubectl("delete", "secret", "alice")
	r.awaitAccess(first, "orders", kerr.SaslAuthenticationFailed)
	second := scramLogin("alice", r.password("alice"))
	r.consume(second, "orders")
	r.kubectl("delete", "sbuser/alice")
	r.awaitAccess(second, "orders", kerr.SaslAuthenticationFailed)

	t.Log("certificates")
	r.applyResource("KafkaUser", "app", tlsUser)
	issued := r.secret("app")
	r.awaitCertificate(issued, true)
	r.kubectl("annotate", "secret", "app", "strimzi.io/force-renew=true")
	eventually(t, "a renewal", func() error {
		if bytes.Equal(r.secret("app")["user.crt"], issued["user.crt"]) {
			return errors.New("the certificate is the same")
		}
		return nil
	})
	renewed := r.secret("app")
	r.must(r.helm("upgrade", "sasl: {superUsers: [admin]}", "--wait"))
	r.find("(orders)", r.cli("topic", "list")) // with the edited password
	r.awaitCertificate(issued, true)
	r.awaitCertificate(renewed, true)
	r.kubectl("delete", "sbuser/app")
	r.awaitCertificate(issued, false)
	r.awaitCertificate(renewed, false)
	r.checkOperatorPermissions()
}

func TestRolloutFinishesOrFailsVisibly(t *testing.T) {
	r := newSecuredRelease(t)
	r.install("operator: {acceptDowntime: false}")
	r.applyResource("KafkaTopic", "scratch", "{partitions: 3, replicas: 1}")
	r.awaitText(`streambus_operator_resources{kind="KafkaTopic",state="Ready"} 1`, r.operatorMetrics)

	t.Log("a lost cluster secret")
	r.kubectl("delete", "secret", "streambus-cluster")
	r.wantRejection(moreMemory, "streambus-cluster is missing")
	r.must(execute("", "sh", "-c", r.find("`(kubectl .*)`", r.kubectl("logs", "job/streambus-preflight"))))

	t.Log("a blocked rollout")
	r.must(r.tryUpgrade(moreMemory))
	r.awaitText(`streambus_operator_condition{condition="RolledOut",reason="RestartUnsafe",warning="true"} 1`, r.operatorMetrics)
	if _, err := r.helm("upgrade", "", "--wait", "--no-hooks", "--timeout=30s"); err == nil || !strings.Contains(err.Error(), "streambus-rollout") {
		t.Fatalf("Helm's error is %v", err)
	}

	t.Log("an accepted downtime")
	r.must(r.helm("upgrade", "operator: {acceptDowntime: true}", "--wait"))
	r.must("", r.checkRollout())
	r.awaitText("DowntimeAccepted", r.operatorEvents)

	t.Log("scaling to zero and back")
	r.cli("config", "set", "broker", "--default", "broker.drain=1", "broker.drain.leaders=2")
	r.kubectl("scale", "statefulset/streambus", "--replicas=0")
	r.awaitText("the StatefulSet has 0 replicas", r.operatorEvents)
	r.kubectl("scale", "statefulset/streambus", "--replicas=3")
	r.awaitOperator()
	if configs := r.cli("config", "describe", "broker", "--default"); !regexp.MustCompile(`(?s)broker.drain +1 .*broker.drain.leaders +2 `).MatchString(configs) {
		t.Errorf("the operator has ended an administrator's drain:\n%s", configs)
	}
}
