//go:build kubernetes

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	resourcesValues = `
sasl: {secretName: users}
operator: {enabled: true, topics: {delete: true, gracePeriodSeconds: 1}, users: {gracePeriodSeconds: 1}, strimzi: {cluster: my-cluster}}
`
	// standInCRD has the names of a Strimzi CRD, and accepts any spec. It takes the kind, the plural and the version.
	standInCRD = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[2]s.kafka.strimzi.io}
spec:
  group: kafka.strimzi.io
  scope: Namespaced
  names: {kind: %[1]s, plural: %[2]s}
  versions:
    - name: %[3]s
      served: true
      storage: true
      subresources: {status: {}}
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`
	// topicAndUser takes the API version, the label, the name, the number of partitions and the operations.
	topicAndUser = `
apiVersion: %[1]s
kind: KafkaTopic
metadata:
  name: %[3]s
  labels: {%[2]s}
spec:
  partitions: %[4]d
  replicas: 3
  config: {retention.ms: 7200000, segment.bytes: 1073741824}
---
apiVersion: %[1]s
kind: KafkaUser
metadata:
  name: %[3]s
  labels: {%[2]s}
spec:
  authentication: {type: scram-sha-512}
  authorization:
    type: simple
    acls:
      - resource: {type: topic, name: %[3]s, patternType: literal}
        operations: [%[5]s]
        host: "*"
      - resource: {type: group, name: my-group, patternType: prefix}
        operations: [Read]
  quotas: {producerByteRate: 1048576, controllerMutationRate: 10}
  template: {secret: {metadata: {labels: {team: billing}}}}
`
)

// resourceGroup is an API group with KafkaTopic and KafkaUser.
type resourceGroup struct{ name, version, label string }

var (
	ownResources     = resourceGroup{"streambus.io", "v1", "streambus.io/cluster: streambus"}
	strimziResources = resourceGroup{"kafka.strimzi.io", "v1beta2", "strimzi.io/cluster: my-cluster"}
)

func (g resourceGroup) manifests(name string, partitions int, operations string) string {
	return fmt.Sprintf(topicAndUser, g.name+"/"+g.version, g.label, name, partitions, operations)
}

// run runs a kubectl command on the topic and the user of one name.
func (g resourceGroup) run(r *release, name string, args ...string) {
	r.t.Helper()
	r.kubectl(append(args, "--timeout="+waitTimeout.String(), "kafkatopics."+g.name+"/"+name, "kafkausers."+g.name+"/"+name)...)
}

func (r *release) secret(name string) (data map[string][]byte) {
	r.t.Helper()
	r.must("", json.Unmarshal([]byte(r.kubectl("get", "secret", name, "--output=jsonpath={.data}")), &data))
	return data
}

func (r *release) password(secret string) string {
	r.t.Helper()
	return string(r.secret(secret)["password"])
}

func scramLogin(user, password string) kgo.Opt {
	return kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism())
}

// awaitAccess waits until a new client sees a topic's partitions and its own rights as wanted, or gets the wanted error.
func (r *release) awaitAccess(login kgo.Opt, topic string, want any) {
	r.t.Helper()
	eventually(r.t, "access to "+topic, func() error {
		client := r.client(login, kgo.RequestRetries(0))
		defer client.Close()
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		req.IncludeTopicAuthorizedOperations = true
		resp, err := req.RequestWith(r.t.Context(), client)
		var got string
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
			got = fmt.Sprint(len(resp.Topics[0].Partitions), kadm.DecodeACLOperations(resp.Topics[0].AuthorizedOperations))
		}
		if wanted, ok := want.(error); ok && errors.Is(err, wanted) || err == nil && got == want {
			return nil
		}
		return fmt.Errorf("got %q and the error %v, want %v", got, err, want)
	})
}

// The test is not parallel, so that it installs the shared CRDs before the other tests start.
func TestTopicAndUserResources(t *testing.T) {
	r := newRelease(t)
	r.setAdminPassword("admin-secret")
	r.install(resourcesValues)
	r.cli("topic", "create", "private")

	for _, group := range []resourceGroup{ownResources, strimziResources} {
		if group == strimziResources { // the operator is running by now, and must discover them
			r.apply(fmt.Sprintf(standInCRD, "KafkaTopic", "kafkatopics", group.version))
			r.apply(fmt.Sprintf(standInCRD, "KafkaUser", "kafkausers", group.version))
			r.kubectl("wait", "--for=condition=Established", "crd/kafkatopics.kafka.strimzi.io", "crd/kafkausers.kafka.strimzi.io")
		}
		name := "orders-" + group.version
		r.apply(group.manifests(name, 2, "Describe, Read, Write"))
		group.run(r, name, "wait", "--for=condition=Ready")
		login := scramLogin(name, r.password(name))
		r.awaitAccess(login, name, "2 [READ WRITE DESCRIBE]")
		r.awaitAccess(login, "private", kerr.TopicAuthorizationFailed)
		r.produceAndConsume(login, name)

		r.apply(group.manifests(name, 3, "Read"))
		group.run(r, name, "wait", "--for=condition=Ready")
		r.awaitAccess(login, name, "3 [READ DESCRIBE]")

		r.kubectl("delete", "secret", name)
		r.awaitAccess(login, name, kerr.SaslAuthenticationFailed)
		login = scramLogin(name, r.password(name))
		r.awaitAccess(login, name, "3 [READ DESCRIBE]")

		if group == strimziResources { // the move to the other group keeps the topic and the password
			r.apply(ownResources.manifests(name, 3, "Read"))
			group.run(r, name, "delete")
			group = ownResources
			group.run(r, name, "wait", "--for=condition=Ready")
			r.awaitAccess(login, name, "3 [READ DESCRIBE]")
			r.consume(login, name)
		}

		// A deletion waits for the operator.
		r.checkOperatorPermissions()
		r.kubectl("scale", "deployment/streambus-operator", "--replicas=0")
		r.kubectl("wait", "--for=delete", "pod", "--selector=app.kubernetes.io/name=streambus-operator", "--timeout="+waitTimeout.String())
		group.run(r, name, "delete", "--wait=false")
		r.kubectl("scale", "deployment/streambus-operator", "--replicas=1")
		group.run(r, name, "wait", "--for=delete")
		r.awaitAccess(login, name, kerr.SaslAuthenticationFailed)
		r.awaitAccess(adminLogin, name, kerr.UnknownTopicOrPartition)
		r.kubectl("wait", "--for=delete", "secret/"+name, "--timeout="+waitTimeout.String())
	}

	// An uninstall of Strimzi deletes its CRDs, which must remove neither the topic nor the user.
	r.apply(strimziResources.manifests("kept", 2, "Read"))
	strimziResources.run(r, "kept", "wait", "--for=condition=Ready")
	r.kubectl("delete", "crd", "kafkatopics.kafka.strimzi.io", "kafkausers.kafka.strimzi.io", "--timeout="+waitTimeout.String())
	r.awaitAccess(scramLogin("kept", r.password("kept")), "kept", "2 [READ DESCRIBE]")
	r.checkOperatorPermissions()
}

// checkOperatorPermissions reads the log of the current pod, which can be at work before its status says that it has started.
func (r *release) checkOperatorPermissions() {
	r.t.Helper()
	var logs string
	eventually(r.t, "the operator's log", func() (err error) {
		logs, err = r.tryKubectl("logs", "deployment/streambus-operator")
		return err
	})
	if strings.Contains(logs, "forbidden") {
		r.t.Errorf("the operator lacks a permission:\n%s", logs)
	}
}

func (r *release) produceAndConsume(login kgo.Opt, topic string) {
	r.t.Helper()
	eventually(r.t, "a write to "+topic, func() error { // another broker may not have the ACLs yet
		client := r.client(login)
		defer client.Close()
		ctx, cancel := context.WithTimeout(r.t.Context(), 30*time.Second)
		defer cancel()
		return client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("first order")}).FirstErr()
	})
	r.consume(login, topic)
}

func (r *release) consume(login kgo.Opt, topic string) {
	r.t.Helper()
	client := r.client(login, kgo.ConsumerGroup("my-group-"+topic), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	defer client.Close()
	eventually(r.t, "a record of "+topic, func() error {
		ctx, cancel := context.WithTimeout(r.t.Context(), 30*time.Second)
		defer cancel()
		fetches := client.PollRecords(ctx, 1)
		if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "first order" {
			return fmt.Errorf("got %d records and the error %v", len(records), fetches.Err())
		}
		return nil
	})
}
