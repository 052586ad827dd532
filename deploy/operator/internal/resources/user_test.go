package resources

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const scramOnly = `{authentication: {type: scram-sha-512}}`

func userWith(authentication, acls string) string {
	return fmt.Sprintf(`{authentication: {%s}, authorization: {type: simple, acls: [%s]}, quotas: {producerByteRate: 1048576}}`, authentication, acls)
}

const (
	readOrders = `{resource: {type: topic, name: orders}, operations: [Read]}`
	// readerState is the state of userWith(..., readOrders).
	readerState = "ALLOW READ TOPIC LITERAL orders *; producer_byte_rate=1048576"
)

// secret returns nil if the Secret does not exist.
func (f *fixture) secret(name string) *corev1.Secret {
	secret := &corev1.Secret{}
	if err := f.api.Get(f.Context(), client.ObjectKey{Namespace: "kafka", Name: name}, secret); err != nil {
		check(client.IgnoreNotFound(err))
		return nil
	}
	return secret
}

func (f *fixture) password(name string) string { return string(f.secret(name).Data["password"]) }

func (f *fixture) createSecret(meta metav1.ObjectMeta, key, value string) {
	meta.Namespace = "kafka"
	check(f.api.Create(f.Context(), &corev1.Secret{ObjectMeta: meta, Data: map[string][]byte{key: []byte(value)}}))
}

func (f *fixture) logsIn(user, password string) bool {
	f.Helper()
	c := f.connect(f.T, user, password, kgo.RequestRetries(0))
	defer c.Close()
	_, err := kmsg.NewPtrMetadataRequest().RequestWith(f.Context(), c)
	if err != nil && !errors.Is(err, kerr.SaslAuthenticationFailed) {
		f.Fatal(err)
	}
	return err == nil
}

// state lists the ACLs and quotas of a user.
func (f *fixture) state(user string) string {
	var lines []string
	filter := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations().
		Allow("User:" + user).AllowHosts().Deny("User:" + user).DenyHosts()
	for _, result := range must(f.admin.DescribeACLs(f.Context(), filter)) {
		check(result.Err)
		for _, a := range result.Described {
			lines = append(lines, fmt.Sprint(a.Permission, a.Operation, a.Type, a.Pattern, " "+a.Name+" "+a.Host))
		}
	}
	for _, quota := range must(f.admin.DescribeClientQuotas(f.Context(), true, []kadm.DescribeClientQuotaComponent{{Type: "user", MatchName: &user}})) {
		for _, v := range quota.Values {
			lines = append(lines, fmt.Sprintf("%s=%.10g", v.Key, v.Value))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "; ")
}

// rights returns the operations that the broker grants a client on a topic.
func (f *fixture) rights(c *kgo.Client, topic string) string {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.IncludeTopicAuthorizedOperations = []kmsg.MetadataRequestTopic{{Topic: &topic}}, true
	result := must(req.RequestWith(f.Context(), c)).Topics[0]
	if result.ErrorCode != 0 {
		return kerr.TypedErrorForCode(result.ErrorCode).Message
	}
	return fmt.Sprint(kadm.DecodeACLOperations(result.AuthorizedOperations))
}

func TestUsers(t *testing.T) {
	t.Parallel()
	b := startBroker(t, true)
	for name, test := range map[string]func(*fixture){
		"life cycle": userLifeCycle, "drift": userDrift, "restart": userRestart, "password from a Secret": userPasswordFrom,
		"password from a Secret of others": userPasswordNotAllowed, "password of a Strimzi user": userPasswordAfterStrimzi,
		"foreign Secret": userForeignSecret, "template": userTemplate, "left by Strimzi": userLeftByStrimzi, "types": userTypes,
		"super user": userSuperUser, "invalid": userInvalid, "handover": userHandover, "killed": userKilled, "retained": userRetained,
	} {
		t.Run(name, func(t *testing.T) { test(newFixture(t, b)) })
	}
}

func userLifeCycle(f *fixture) {
	for _, topic := range []string{"my-topic", "logs-app", "logs-audit", "other"} {
		f.createTopic(topic, 1, nil)
	}
	req := f.apply(strimziUser, "my-user", `
authentication: {type: scram-sha-512}
authorization:
  type: simple
  acls:
    - {resource: {type: topic, name: my-topic, patternType: literal}, operations: [Describe, Read, Write], host: "*"}
    - {resource: {type: topic, name: logs-, patternType: prefix}, operation: Read}
    - {resource: {type: topic, name: logs-audit}, operations: [All], type: deny}
    - {resource: {type: topic, name: other}, operations: [Read], host: 192.0.2.1}
    - {resource: {type: group, name: my-group}, operations: [Read]}
    - {resource: {type: transactionalId, name: tx-, patternType: prefix}, operations: [Write]}
    - {resource: {type: cluster}, operations: [IdempotentWrite]}
quotas: {producerByteRate: 1048576, consumerByteRate: 2097152, requestPercentage: 55, controllerMutationRate: 10.5}`, "Ready")
	equal(f, "state", f.state("my-user"), "ALLOW DESCRIBE TOPIC LITERAL my-topic *; ALLOW IDEMPOTENT_WRITE CLUSTER LITERAL kafka-cluster *; "+
		"ALLOW READ GROUP LITERAL my-group *; ALLOW READ TOPIC LITERAL my-topic *; ALLOW READ TOPIC LITERAL other 192.0.2.1; "+
		"ALLOW READ TOPIC PREFIXED logs- *; ALLOW WRITE TOPIC LITERAL my-topic *; ALLOW WRITE TRANSACTIONAL_ID PREFIXED tx- *; "+
		"DENY ALL TOPIC LITERAL logs-audit *; consumer_byte_rate=2097152; controller_mutation_rate=10.5; producer_byte_rate=1048576; request_percentage=55")
	equal(f, "status", f.get(req).status.Username+" "+f.get(req).status.Secret, "my-user my-user")
	equal(f, "owner", f.secret("my-user").Annotations[ownerAnnotation], string(f.get(req).GetUID()))
	f.expectNoWrites(req)

	password := f.password("my-user")
	c := f.connect(f.T, "my-user", password, kgo.ConsumerGroup("my-group"), kgo.ConsumeTopics("my-topic"))
	check(c.ProduceSync(f.Context(), &kgo.Record{Topic: "my-topic", Value: []byte("hello")}).FirstErr())
	fetches := c.PollRecords(f.Context(), 1)
	check(fetches.Err())
	equal(f, "record", string(fetches.Records()[0].Value), "hello")
	c.Close()
	c = f.connect(f.T, "my-user", password)
	const denied = "TOPIC_AUTHORIZATION_FAILED"
	for topic, want := range map[string]string{"my-topic": "[READ WRITE DESCRIBE]", "logs-app": "[READ DESCRIBE]", "logs-audit": denied, "other": denied} {
		equal(f, topic, f.rights(c, topic), want)
	}

	f.apply(strimziUser, "my-user", userWith("type: scram-sha-512", `{resource: {type: topic, name: other}, operations: [Write]}`), "Ready")
	equal(f, "state", f.state("my-user"), "ALLOW WRITE TOPIC LITERAL other *; producer_byte_rate=1048576")
	equal(f, "my-topic", f.rights(c, "my-topic"), denied)
	equal(f, "other", f.rights(c, "other"), "[WRITE DESCRIBE]")
	equal(f, "password", f.password("my-user"), password)

	f.delete(req)
	equal(f, "state", f.state("my-user"), "")
	equal(f, "login after the deletion", f.logsIn("my-user", password), false)
	equal(f, "Secret after the deletion", f.secret("my-user"), nil)
}

func userDrift(f *fixture) {
	req := f.apply(ownUser, "drift", userWith("type: scram-sha-512", readOrders), "Ready")
	must(f.admin.CreateACLs(f.Context(), kadm.NewACLs().Topics("*").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll).Allow("User:drift", "User:bystander")))
	must(f.admin.AlterUserSCRAMs(f.Context(), []kadm.DeleteSCRAM{{User: "drift", Mechanism: kadm.ScramSha512}}, nil))
	f.expect(req, "Ready")
	equal(f, "state", f.state("drift"), readerState)
	equal(f, "another user", f.state("bystander"), "ALLOW ALL TOPIC LITERAL * *")
	old := f.password("drift")
	equal(f, "login", f.logsIn("drift", old), true)

	check(f.api.Delete(f.Context(), f.secret("drift")))
	f.expect(req, "Ready")
	equal(f, "old password", f.logsIn("drift", old), false)
	equal(f, "new password", f.logsIn("drift", f.password("drift")), true)
}

// The broker closes a user's connections if its key changes, so a new operator must derive the same one.
func userRestart(f *fixture) {
	f.apply(ownUser, "restart", scramOnly, "Ready")
	before := f.scramWrite.Load()
	f.restart()
	f.apply(ownUser, "restart", scramOnly, "Ready")
	if after := f.scramWrite.Load(); after == before || *after != *before {
		f.Errorf("the first operator sent %x, and the second %x", *before, *after)
	}
}

func userPasswordFrom(f *fixture) {
	spec := userWith("type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: vault, key: app}}}", readOrders)
	req := f.apply(ownUser, "app", spec, reasonPasswordMissing)
	equal(f, "state without a password", f.state("app"), readerState)
	const password = `a"b\c`
	f.createSecret(metav1.ObjectMeta{Name: "vault", Annotations: map[string]string{"streambus.io/password-for": "other, app"}}, "app", password)
	equal(f, "requests for the Secret", fmt.Sprint(f.reconcilers[userKind].requests(f.Context(), secretIndex, "vault")), fmt.Sprint([]request{req}))
	f.expect(req, "Ready")
	equal(f, "login", f.logsIn("app", password), true)
	equal(f, "JAAS", string(f.secret("app").Data["sasl.jaas.config"]),
		`org.apache.kafka.common.security.scram.ScramLoginModule required username="app" password="a\"b\\c";`)

	source := f.secret("vault")
	source.Data["app"] = []byte("rotated")
	check(f.api.Update(f.Context(), source))
	f.expect(req, "Ready")
	equal(f, "old password", f.logsIn("app", password), false)
	equal(f, "new password", f.logsIn("app", f.password("app")) && f.password("app") == "rotated", true)
}

func passwordFrom(secret string) string {
	return userWith("type: scram-sha-512, password: {valueFrom: {secretKeyRef: {key: password, name: "+secret+"}}}", readOrders)
}

func userPasswordNotAllowed(f *fixture) {
	f.createSecret(metav1.ObjectMeta{Name: "postgres"}, "password", "theirs")
	f.createSecret(metav1.ObjectMeta{Name: "reports-password", Annotations: map[string]string{"streambus.io/password-for": "reporter-2"}}, "password", "theirs")
	f.apply(ownUser, "neighbor", scramOnly, "Ready")
	for _, source := range []string{"postgres", "reports-password", "neighbor"} {
		f.apply(ownUser, "reporter", passwordFrom(source), "PasswordNotAllowed")
		equal(f, "copy of "+source, f.secret("reporter"), nil)
		equal(f, "login with "+source, f.logsIn("reporter", f.password(source)), false)
	}
	equal(f, "state", f.state("reporter"), readerState)
	req := f.apply(ownUser, "postgres", passwordFrom("postgres"), "PasswordNotAllowed")
	equal(f, "login with a Secret of the same name", f.logsIn("postgres", "theirs"), false)

	source := f.secret("postgres")
	source.Annotations = map[string]string{"streambus.io/password-for": "postgres"}
	check(f.api.Update(f.Context(), source))
	f.expect(req, "Ready")
	equal(f, "login after the annotation", f.logsIn("postgres", "theirs"), true)
}

func userPasswordAfterStrimzi(f *fixture) {
	byStrimzi := func(name, user string) metav1.ObjectMeta {
		return metav1.ObjectMeta{
			Name: name, Labels: map[string]string{strimziKindLabel: userKind, strimziClusterLabel: "my-cluster"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "kafka.strimzi.io/v1beta2", Kind: userKind, Name: user, UID: "x"}},
		}
	}
	f.createSecret(byStrimzi("kafka-shop", "shop"), "password", "prefixed")
	f.apply(strimziUser, "shop", passwordFrom("kafka-shop"), "Ready")
	equal(f, "login with a prefixed Secret", f.logsIn("shop", "prefixed"), true)
	f.apply(strimziUser, "other-shop", passwordFrom("kafka-shop"), "PasswordNotAllowed")

	f.createSecret(metav1.ObjectMeta{Name: "ledger-source"}, "password", "rotated")
	f.createSecret(byStrimzi("ledger", "ledger"), "password", "copied")
	f.apply(strimziUser, "ledger", passwordFrom("ledger-source"), "PasswordNotAllowed")
	equal(f, "logins without the annotation", fmt.Sprint(f.logsIn("ledger", "copied"), f.logsIn("ledger", "rotated")), "true false")
	equal(f, "password in the user's Secret", f.password("ledger"), "copied")
}

func userForeignSecret(f *fixture) {
	for name, meta := range map[string]metav1.ObjectMeta{
		"database":      {},
		"other-cluster": {Labels: map[string]string{kindLabel: userKind, clusterLabel: "other"}},
		"other-strimzi": {Labels: map[string]string{strimziKindLabel: userKind, strimziClusterLabel: "other"}},
		"prefixed-app": {
			Labels:          map[string]string{strimziKindLabel: userKind, strimziClusterLabel: "my-cluster"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "kafka.strimzi.io/v1beta2", Kind: userKind, Name: "app", UID: "x"}},
		},
		"sealed": {
			Labels:          map[string]string{kindLabel: userKind, clusterLabel: "streambus"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "example.com/v1", Kind: "SealedSecret", Name: "sealed", UID: "x"}},
		},
	} {
		meta.Name = name
		meta.Annotations = map[string]string{"streambus.io/password-for": "*"}
		f.createSecret(meta, "password", "theirs")
		version := f.secret(name).ResourceVersion
		f.apply(ownUser, name, scramOnly, reasonSecretConflict)
		equal(f, "login", f.logsIn(name, "theirs"), false)
		req := f.apply(ownUser, name, passwordFrom(name), "Ready")
		equal(f, "second condition", f.get(req).status.Conditions[1].Type, "Warning")
		equal(f, "login", f.logsIn(name, "theirs"), true)
		f.delete(f.apply(ownUser, name, `{}`, "Ready"))
		equal(f, "version of the Secret", f.secret(name).ResourceVersion, version)
	}
}

func userTemplate(f *fixture) {
	req := f.put(ownUser, "template", `{authentication: {type: scram-sha-512}, template: {secret: {metadata: {labels: {a: b}, annotations: {c: d}}}}}`)
	f.edit(req, func(o *unstructured.Unstructured) {
		o.SetLabels(map[string]string{clusterLabel: "streambus", "team": "billing", "app.kubernetes.io/instance": "argo"})
	})
	f.expect(req, "Ready")
	secret := f.secret("template")
	equal(f, "labels", fmt.Sprint(secret.Labels), "map[a:b streambus.io/cluster:streambus streambus.io/kind:KafkaUser team:billing]")
	equal(f, "annotation", secret.Annotations["c"], "d")
	secret.Annotations["added"] = "by another tool"
	check(f.api.Update(f.Context(), secret))
	f.apply(ownUser, "template", scramOnly, "Ready")
	secret = f.secret("template")
	equal(f, "metadata", secret.Labels["a"]+secret.Annotations["c"]+secret.Annotations["added"], "by another tool")
}

func userLeftByStrimzi(f *fixture) {
	labels := map[string]string{strimziKindLabel: userKind, strimziClusterLabel: "my-cluster"}
	owners := []metav1.OwnerReference{{APIVersion: "kafka.strimzi.io/v1beta2", Kind: userKind, Name: "migrated", UID: "x"}}
	f.createSecret(metav1.ObjectMeta{Name: "migrated", Labels: labels, OwnerReferences: owners}, "password", "from-strimzi")
	f.apply(strimziUser, "migrated", scramOnly, "Ready")
	equal(f, "owner references", len(f.secret("migrated").OwnerReferences), 0)
	equal(f, "login", f.logsIn("migrated", "from-strimzi"), true)

	f.createSecret(metav1.ObjectMeta{Name: "issued", Labels: labels}, "user.crt", "certificate")
	f.apply(strimziUser, "issued", userWith("type: tls-external", readOrders), reasonAuthenticationDisabled)
	equal(f, "state", f.state("CN=issued"), readerState)
	equal(f, "certificate", string(f.secret("issued").Data["user.crt"]), "certificate")
}

func userTypes(f *fixture) {
	req := f.apply(ownUser, "types", userWith("type: scram-sha-512", readOrders), "Ready")
	password := f.password("types")
	f.apply(ownUser, "types", userWith("type: tls-external", readOrders), reasonAuthenticationDisabled)
	equal(f, "username", f.get(req).status.Username, "CN=types")
	equal(f, "states", f.state("types")+"|"+f.state("CN=types"), "|"+readerState)
	equal(f, "login", f.logsIn("types", password), false)
	equal(f, "Secret", f.secret("types"), nil)

	f.apply(ownUser, "types", userWith("type: scram-sha-512", readOrders), "Ready")
	password = f.password("types")
	f.apply(ownUser, "types", userWith("", readOrders), "Ready")
	equal(f, "states", f.state("types")+"|"+f.state("CN=types"), readerState+"|")
	equal(f, "login", f.logsIn("types", password), false)
}

func userSuperUser(f *fixture) {
	req := f.apply(ownUser, "root", scramOnly, "Ready")
	first := f.password("root")
	equal(f, "login", f.logsIn("root", first), true)
	check(f.api.Delete(f.Context(), f.secret("root")))
	f.expect(req, "Ready")
	second := f.password("root")
	equal(f, "logins after a rotation", fmt.Sprint(f.logsIn("root", first), f.logsIn("root", second)), "false true")
	f.delete(req)
	equal(f, "login after the deletion", f.logsIn("root", second), false)
}

func userInvalid(f *fixture) {
	f.apply(ownUser, "invalid", userWith("type: scram-sha-512", readOrders), "Ready")
	rule := func(text string) string {
		return userWith("type: scram-sha-512", `{resource: {type: topic, name: "*"}, operations: [All]}, `+text)
	}
	for spec, reason := range map[string]string{
		`{authentication: {type: oauth}}`:                                                reasonNotSupported,
		`{authentication: {type: tls, validityDays: 30}}`:                                reasonInvalidSpec,
		`{authentication: {type: scram-sha-512, renewalDays: 3}}`:                        reasonInvalidSpec,
		`{authorization: {type: opa}}`:                                                   reasonNotSupported,
		`{quotas: {producerByteRate: 0}}`:                                                reasonInvalidSpec,
		`{authentication: {type: scram-sha-512, password: {valueFrom: {}}}}`:             reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a}, operations: [Read], expires: never}`):   reasonNotSupported,
		rule(`{resource: {type: topic, name: a}, type: deny}`):                           reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a}, operations: [Read], operation: Read}`):  reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a}, operations: [Consume]}`):                reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a}, operations: [Read], type: Deny}`):       reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a}, operations: [Read], host: 1.2.3.4/99}`): reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a, patternType: regex}, operation: Read}`):  reasonInvalidSpec,
		rule(`{resource: {type: queue, name: a}, operations: [Read]}`):                   reasonInvalidSpec,
		rule(`{resource: {type: topic, name: a}, operations: [Read], host: ""}`):         reasonInvalidSpec,
		rule(`{resource: {type: topic}, operations: [Read]}`):                            reasonInvalidSpec,
	} {
		f.apply(ownUser, "invalid", spec, reason)
		equal(f, "state after "+spec, f.state("invalid"), readerState)
	}
	req := f.apply(ownUser, "invalid", rule(`{resource: {type: topic, name: a}, operations: [Read], host: app.example.com}`), "Ready")
	equal(f, "second condition", f.get(req).status.Conditions[1].Type, "Warning")

	f.expectNoWrites(f.apply(ownUser, "invalid", rule(`{resource: {type: topic, name: a}, operations: [Read], host: "2001:DB8:0::1"}`), "Ready"))
	f.apply(ownUser, "invalid", userWith("type: scram-sha-512", readOrders+`, {resource: {type: topic, name: a}, operations: []}`), "Ready")
	equal(f, "state with a rule without operations", f.state("invalid"), readerState)
}

// A user that outlives its resource keeps its Secret, from which a later resource takes the password.
func userRetained(f *fixture) {
	spec := userWith("type: scram-sha-512", readOrders)
	for name, prepare := range map[string]func(request){
		"released": func(req request) {
			f.annotate(req, "streambus.io/managed", "false")
			f.expect(req, "Unmanaged")
			f.expectNoWrites(req)
		},
		"released-while-stopped": func(req request) { f.annotate(req, "streambus.io/managed", "false") },
		"uninstalled":            func(request) { f.terminating[userKind] = true },
	} {
		req := f.apply(strimziUser, name, spec, "Ready")
		password := f.password(name)
		prepare(req)
		f.delete(req)
		clear(f.terminating)
		equal(f, name+": state", f.state(name), readerState)
		equal(f, name+": owners of the Secret", len(f.secret(name).OwnerReferences), 0)
		equal(f, name+": login", f.logsIn(name, password), true)
		f.apply(ownUser, name, spec, "Ready")
		equal(f, name+": password", f.password(name), password)
	}
}

func userHandover(f *fixture) {
	spec := userWith("type: scram-sha-512", readOrders)
	for n, killed := int64(1), true; killed; n++ {
		name := fmt.Sprint("handover-", n)
		old := f.apply(strimziUser, name, spec, "Ready")
		password := f.password(name)
		next := f.apply(ownUser, name, scramOnly, reasonResourceConflict)
		f.startDeletion(old)
		killed = f.killedAt(n, old)
		f.reconcile(next)
		f.reconcile(old)
		equal(f, "old resource", f.get(old), nil)
		equal(f, "owners", len(f.secret(name).OwnerReferences), 0)
		f.apply(ownUser, name, `{unknown: true}`, reasonNotSupported)
		equal(f, "login", f.logsIn(name, password), true)
		f.delete(next)
		equal(f, "login after the deletion", f.logsIn(name, password), false)
		equal(f, "state", f.state(name), "")
	}
}

// Wherever the operator stops, the next one completes the change, and a deletion leaves nothing.
func userKilled(f *fixture) {
	first := userWith("type: scram-sha-512", readOrders+`, {resource: {type: topic, name: secret}, operations: [All], type: deny}`)
	for _, complete := range []bool{true, false} {
		for n, killed := int64(1), true; killed; n++ {
			name := fmt.Sprint("killed-", complete, n)
			req := f.put(ownUser, name, first)
			killed = f.killedAt(n, req)
			password := "none"
			if f.secret(name) != nil {
				password = f.password(name)
				equal(f, "DENY rule before the login", strings.Contains(f.state(name), "DENY"), true)
			}
			if complete {
				f.expect(req, "Ready")
				equal(f, "password kept", password == "none" || password == f.password(name), true)
				password = f.password(name)
				equal(f, "login", f.logsIn(name, password), true)
				f.put(ownUser, name, userWith("type: tls-external", readOrders))
				killed = f.killedAt(n, req) || killed
			}
			f.startDeletion(req)
			killed = f.killedAt(n, req) || killed
			f.reconcile(req)
			equal(f, "resource", f.get(req), nil)
			equal(f, "states", f.state(name)+f.state("CN="+name), "")
			equal(f, "login after the deletion", f.logsIn(name, password), false)
			if !killed && n < 8 {
				f.Errorf("only %d writes were counted", n-1)
			}
		}
	}
}

func TestUsersWithoutSecurity(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t, false))
	req := f.apply(strimziUser, "app", userWith("type: scram-sha-512", readOrders), reasonAuthorizationDisabled)
	equal(t, "Secret", f.secret("app"), nil)
	f.apply(strimziUser, "app", scramOnly, reasonAuthenticationDisabled)
	f.apply(strimziUser, "app", `{quotas: {producerByteRate: 1024}}`, "Ready")
	f.delete(req)
}

func TestAuthenticationOfAnyListenerCounts(t *testing.T) {
	s := &session{config: map[string]string{"ssl.client.auth": "none", "sasl.enabled.mechanisms": "PLAIN, SCRAM-SHA-512"}}
	u := &user{}
	u.Authentication.Type = typeSCRAM
	equal(t, "SCRAM", checkAuthentication(s, u), nil)
	u.Authentication.Type = typeTLSExternal
	equal(t, "mutual TLS is disabled", checkAuthentication(s, u) != nil, true)
	s.config["listener.name.apps.ssl.client.auth"] = "required"
	equal(t, "mutual TLS", checkAuthentication(s, u), nil)
}
