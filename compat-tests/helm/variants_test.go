package helm

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/kubernetes/scheme"
)

const secured = "{tls: {secretName: certs}, sasl: {secretName: users}, config: {num.partitions: 6}}"

var variants = map[string]string{
	"default":       "",
	"one node":      "replicas: 1",
	"secured":       secured,
	"load balancer": "{replicas: 5, service: {type: LoadBalancer}}",
	"no hooks":      "{preflight: {enabled: false}, clusterSecret: {secretName: mine}}",
	"company logins": `
tls: {secretName: certs}
sasl: {secretName: users, superGroups: [ops]}
admin: {passwordLogin: false}
oidc: {issuerUrl: "https://127.0.0.1:1", clientId: console, secretName: sso, redirectUrl: "https://console.test/oidc/callback", audience: kafka}
ldap: {urls: ["ldaps://127.0.0.1:1"], bindDn: 'CORP\reader', secretName: reader, caSecretName: corp, userBase: "ou=people,dc=test",
  groupBase: "dc=test", groupLookup: tokenGroups, requiredGroups: [staff, admins]}
`,
	"node ports": `
replicas: 1
brokers: {replicas: 1}
tls: {secretName: certs}
config: {ssl.client.auth: required}
external: {brokers: {enabled: true, type: NodePort, port: 31000}}
`,
	"dedicated controllers": `
replicas: 1
controllers: {dedicated: true, storage: {size: 1Gi}, resources: {limits: {memory: 1Gi}}, nodeSelector: {pool: small}}
brokers: {replicas: 1}
tls: {secretName: certs}
sasl: {secretName: users}
networkPolicy: {enabled: true}
rack: {enabled: true}
serviceAccount: {create: true}
listeners:
  plain: {port: 9096, tls: false, authentication: none}
  apps: {port: 9097, authentication: mtls, networkPolicyPeers: [{podSelector: {matchLabels: {app: shop}}}]}
`,
	"customized": `
enabled: true
commonLabels: {team: data}
statefulSetAnnotations: {owner: data}
openShift: true
podSecurityContext: {supplementalGroups: [5]}
containerSecurityContext: {readOnlyRootFilesystem: false}
storage: {annotations: {snapshot: daily}, labels: {tier: fast}}
initContainers: [{name: fetch, image: fetch, securityContext: &restricted {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
sidecars: [{name: agent, image: agent, securityContext: *restricted}]
readinessProbe: {periodSeconds: 1}
minReadySeconds: 5
updateStrategy: {type: OnDelete}
podAntiAffinity: required
ipFamilyPolicy: PreferDualStack
external: {allowUnauthenticated: true, gateway: {enabled: true, host: kafka.test, externalTrafficPolicy: Local, loadBalancerClass: example.test/lb}}
`,
	"maintenance": "{maintenance: {enabled: true}, topics: [{name: orders}]}",
	"production": `
tls: {secretName: certs, certManager: {enabled: true}}
sasl: {secretName: users}
external:
  loadBalancerSourceRanges: [127.0.0.0/8]
  gateway: {enabled: true, host: kafka.test}
  brokers: {enabled: true, host: "kafka-{id}.test", annotations: {hostname: "kafka-{id}.test"}}
rack: {enabled: true}
schemaRegistry: {enabled: true}
serviceAccount: {create: true, annotations: {role: storage}}
networkPolicy: {enabled: true, admin: [{namespaceSelector: {matchLabels: {team: operations}}}]}
serviceMonitor: {enabled: true, basicAuth: {username: {name: prometheus, key: username}, password: {name: prometheus, key: password}}}
prometheusRule: {enabled: true}
objectStore: {url: "file:///mnt/store", secretName: store}
tieredStorage: {enabled: true}
backup: {enabled: true, keySecretName: backup}
extraEnv: [{name: TZ, value: UTC}]
extraEnvFrom: [{configMapRef: {name: more}}]
extraVolumes: [{name: store, persistentVolumeClaim: {claimName: store}}]
extraVolumeMounts: [{name: store, mountPath: /mnt/store}]
podLabels: {team: data}
tolerations: [{key: dedicated, operator: Exists}]
topics: [{name: orders, partitions: 3, config: {retention.ms: 86400000, min.cleanable.dirty.ratio: 0.3, remote.storage.enable: true}}]
acls:
  - {principal: "User:o'brien $(POD_NAME) $$", resource: topic, name: ord, patternType: prefixed, operations: [read, write]}
  - {principal: app, resource: cluster, permission: deny, host: 127.0.0.2, operations: [alter]}
`,
}

func encode(t *testing.T, o object) []byte {
	t.Helper()
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func decode[T any](t *testing.T, o object) (typed T) {
	t.Helper()
	if err := json.Unmarshal(encode(t, o), &typed); err != nil {
		t.Fatal(err)
	}
	return typed
}

func isCustomResource(o object) bool {
	return o["apiVersion"] == "cert-manager.io/v1" || o["apiVersion"] == "monitoring.coreos.com/v1"
}

func TestVariantsAreValidAndReproducible(t *testing.T) {
	strict := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	for variant, values := range variants {
		objects := render(t, values)
		if !reflect.DeepEqual(objects, render(t, values)) {
			t.Errorf("%s: two renderings differ", variant)
		}
		for name, o := range objects {
			if _, _, err := strict.Decode(encode(t, o), nil, nil); err != nil && !isCustomResource(o) {
				t.Errorf("%s: %s: %v", variant, name, err)
			}
		}
	}
}

func TestScalingRestartsNoPod(t *testing.T) {
	template := func(values string) object {
		return get[object](t, render(t, variants["production"]+values)["StatefulSet/streambus"], "spec", "template")
	}
	if !reflect.DeepEqual(template(""), template("brokers: {replicas: 7}")) {
		t.Error("the pod template depends on brokers.replicas")
	}
}

func TestNumbersKeepTheirValue(t *testing.T) {
	objects := render(t, "config: {a: 0.3, b: 604800000000, c: -1, d: '9223372036854775807'}")
	config := properties(t, objects)
	if !strings.HasSuffix(config, "a=0.3\nb=604800000000\nc=-1\nd=9223372036854775807\n") {
		t.Error(config)
	}
}

func TestExposedServicesOmitAdminPort(t *testing.T) {
	for variant, values := range variants {
		for name, o := range render(t, values) {
			spec, _ := o["spec"].(object)
			if (spec["type"] == "LoadBalancer" || spec["type"] == "NodePort") && strings.Contains(fmt.Sprint(spec["ports"]), "admin") {
				t.Errorf("%s: %s exposes %v", variant, name, spec["ports"])
			}
		}
	}
}

func TestCertificateCoversAdvertisedNames(t *testing.T) {
	certificate := string(encode(t, render(t, variants["production"]+"brokers: {replicas: 1}")["Certificate/streambus"]))
	for _, name := range []string{"*.streambus-nodes.prod.svc.cluster.local", "streambus.prod.svc", "streambus-admin", "streambus-registry", "kafka.test", "kafka-3.test"} {
		if !strings.Contains(certificate, `"`+name+`"`) {
			t.Errorf("%s is missing from %s", name, certificate)
		}
	}
}

func TestOwnConfigProvidersKeepInitialUsers(t *testing.T) {
	objects := render(t, "{sasl: {secretName: users}, config: {config.providers: 'env, file'}}")
	if config := properties(t, objects); !strings.HasSuffix(config, "config.providers=directory,env,file\n") {
		t.Error(config)
	}
}

func TestSchemaRegistryPortFollowsItsSwitch(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		objects := render(t, fmt.Sprintf("{networkPolicy: {enabled: true}, schemaRegistry: {enabled: %t}}", enabled))
		for name, port := range map[string]string{
			"Service/streambus-registry": `"port":8081`, "NetworkPolicy/streambus": `"port":8081`,
			"StatefulSet/streambus": `"containerPort":8081`,
		} {
			if text := string(encode(t, objects[name])); strings.Contains(text, port) != enabled {
				t.Errorf("enabled=%t: %s is %s", enabled, name, text)
			}
		}
		if config := properties(t, objects); strings.Contains(config, "0.0.0.0:8081") != enabled {
			t.Errorf("enabled=%t: the configuration is %s", enabled, config)
		}
	}
}

func TestCompanyLogins(t *testing.T) {
	files, err := tryRender(t, variants["company logins"])
	if err != nil {
		t.Fatal(err)
	}
	files["server.properties"] = properties(t, render(t, variants["company logins"]))
	for _, want := range []string{
		"sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN,OAUTHBEARER\n", "super.users=User:admin;Group:ops\n", "admin.password.login.enable=false\n",
		"sasl.oauthbearer.issuer.urls=https://127.0.0.1:1\n", `sasl.ldap.bind.dn=CORP\\reader`,
		"sasl.ldap.group.lookup=tokenGroups\n", "sasl.ldap.required.group=staff,admins\n",
		"admin.oidc.client.secret=${directory:/etc/streambus/oidc:clientSecret}\n",
		"mountPath: /etc/streambus/oidc,", "mountPath: /etc/streambus/ldap,", "mountPath: /etc/streambus/ldap-ca,",
	} {
		if !strings.Contains(fmt.Sprint(files), want) {
			t.Errorf("the manifests lack %q", want)
		}
	}
	if _, err := tryRender(t, `ldap: {urls: ["ldaps://127.0.0.1:1"], userBase: o=test}`); err == nil {
		t.Error("directory passwords are accepted without TLS and ACLs")
	}
}
