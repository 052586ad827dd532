// Package helm renders the chart in deploy/helm with Helm's engine, validates the objects, and runs their containers as local processes.
// It is a separate module because of Helm's dependencies.
package helm

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart"
	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"sigs.k8s.io/yaml"
)

const folder = "../../deploy/helm/streambus"

// object is a Kubernetes object.
type object = map[string]any

func load(t *testing.T) *chart.Chart {
	t.Helper()
	c, err := loader.Load(folder)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// render returns the objects of a release called streambus by KIND/NAME. values are YAML.
func render(t *testing.T, values string) map[string]object {
	t.Helper()
	files, err := tryRender(t, values)
	if err != nil {
		t.Fatal(err)
	}
	objects := map[string]object{}
	for name, text := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for part := range strings.SplitSeq("\n"+text, "\n---") {
			var o object
			if err := yaml.UnmarshalStrict([]byte(part), &o); err != nil {
				t.Fatalf("%s: %v\n%s", name, err, part)
			}
			if len(o) > 0 {
				objects[get[string](t, o, "kind")+"/"+get[string](t, o, "metadata", "name")] = o
			}
		}
	}
	return objects
}

func tryRender(t *testing.T, values string) (map[string]string, error) {
	t.Helper()
	given, err := chartutil.ReadValues([]byte(values))
	if err != nil {
		t.Fatal(err)
	}
	c := load(t)
	release := chartutil.ReleaseOptions{Name: "streambus", Namespace: "prod", IsInstall: true}
	all, err := chartutil.ToRenderValues(c, given, release, chartutil.DefaultCapabilities) // validates against the schema
	if err != nil {
		return nil, err
	}
	return engine.Render(c, all)
}

// get follows keys, and indexes of lists, down into an object.
func get[T any](t *testing.T, from any, path ...any) T {
	t.Helper()
	at := from
	for _, step := range path {
		switch step := step.(type) {
		case string:
			m, _ := at.(object)
			at = m[step]
		case int:
			list, _ := at.([]any)
			if step >= len(list) {
				t.Fatalf("%v: only %d entries", path, len(list))
			}
			at = list[step]
		}
	}
	v, ok := at.(T)
	if !ok {
		t.Fatalf("%v is %T %v", path, at, at)
	}
	return v
}

// properties returns the nodes' server.properties.
func properties(t *testing.T, objects map[string]object) string {
	t.Helper()
	for _, v := range configContainer(t, nodePod(t, objects)).Env {
		if v.Name == "SERVER_PROPERTIES" {
			return strings.ReplaceAll(v.Value, "$$", "$") + "\n"
		}
	}
	t.Fatal("the pods get no server.properties")
	return ""
}

// environment returns the container's variables as Kubernetes gives them to one node.
func environment(t *testing.T, set object, node string) map[string]string {
	t.Helper()
	env := map[string]string{}
	for _, v := range get[[]any](t, set, "spec", "template", "spec", "containers", 0, "env") {
		name := get[string](t, v, "name")
		if value, ok := v.(object)["value"]; ok {
			env[name] = strings.ReplaceAll(value.(string), "$(POD_NAME)", env["POD_NAME"])
			continue
		}
		switch path := get[string](t, v, "valueFrom", "fieldRef", "fieldPath"); path {
		case "metadata.name":
			env[name] = "streambus-" + node
		case "metadata.labels['apps.kubernetes.io/pod-index']":
			env[name] = node
		default:
			t.Fatalf("%s is of %s", name, path)
		}
	}
	return env
}

func TestThreeNodesByDefault(t *testing.T) {
	objects := render(t, "")
	set := objects["StatefulSet/streambus"]
	env := environment(t, set, "1")
	for name, want := range map[string]string{
		"KAFKA_NODE_ID":              "1",
		"KAFKA_ADVERTISED_LISTENERS": "CLIENTS://streambus-1.streambus-nodes.prod.svc.cluster.local:9092",
		"KAFKA_CONTROLLER_QUORUM_VOTERS": "0@streambus-0.streambus-nodes.prod.svc.cluster.local:9093," +
			"1@streambus-1.streambus-nodes.prod.svc.cluster.local:9093,2@streambus-2.streambus-nodes.prod.svc.cluster.local:9093",
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT",
	} {
		if env[name] != want {
			t.Errorf("%s=%s, want %s", name, env[name], want)
		}
	}
	nodes := objects["Service/streambus-nodes"]
	if get[string](t, set, "spec", "serviceName") != "streambus-nodes" || get[string](t, nodes, "spec", "clusterIP") != "None" ||
		!get[bool](t, nodes, "spec", "publishNotReadyAddresses") || get[string](t, set, "spec", "podManagementPolicy") != "Parallel" {
		t.Errorf("the nodes can't find each other before they serve: %v", nodes)
	}
	if get[float64](t, objects["PodDisruptionBudget/streambus"], "spec", "maxUnavailable") != 1 {
		t.Error("more than one node may be down at a time")
	}
	for _, kind := range []string{"ServiceMonitor", "PrometheusRule"} {
		if objects[kind+"/streambus"] != nil {
			t.Errorf("a %s is there without the operator", kind)
		}
	}
}

func TestOneNode(t *testing.T) {
	objects := render(t, "replicas: 1")
	if objects["PodDisruptionBudget/streambus"] != nil {
		t.Error("a single node can't be drained")
	}
	config := properties(t, objects)
	if strings.Contains(config, "replication.factor") {
		t.Errorf("more replicas than nodes: %s", config)
	}
	if env := environment(t, objects["StatefulSet/streambus"], "0"); strings.Contains(env["KAFKA_CONTROLLER_QUORUM_VOTERS"], ",") {
		t.Errorf("voters: %s", env["KAFKA_CONTROLLER_QUORUM_VOTERS"])
	}
}

// Secrets are files of a volume: who may look at a pod sees its environment and its configuration.
func TestSecretsAreFiles(t *testing.T) {
	objects := render(t, secured)
	set := objects["StatefulSet/streambus"]
	config := properties(t, objects)
	for name, value := range environment(t, set, "0") {
		if strings.Contains(strings.ToLower(name+value), "password") || strings.Contains(strings.ToLower(name), "secret") {
			t.Errorf("in the environment: %s=%s", name, value)
		}
	}
	if !strings.Contains(config, "cluster.scram.users=${directory:/etc/streambus/users:users}\n") || strings.Contains(config, "password") {
		t.Errorf("the configuration is\n%s", config)
	}
	volumes := map[string]string{}
	for _, v := range get[[]any](t, set, "spec", "template", "spec", "volumes") {
		if secret, ok := v.(object)["secret"]; ok {
			volumes[get[string](t, v, "name")] = get[string](t, secret, "secretName")
		}
	}
	if volumes["tls"] != "certs" || volumes["users"] != "users" || volumes["cluster"] != "streambus-cluster" {
		t.Errorf("volumes: %v", volumes)
	}
	if env := environment(t, set, "0"); !strings.HasPrefix(env["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"], "CLIENTS:SASL_SSL,") {
		t.Errorf("protocols: %s", env["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"])
	}
}

func TestServiceMonitorAndPrometheusRule(t *testing.T) {
	objects := render(t, "{serviceMonitor: {enabled: true}, prometheusRule: {enabled: true, labels: {release: prometheus}}}")
	if got := get[string](t, objects["ServiceMonitor/streambus"], "spec", "endpoints", 0, "path"); got != "/metrics" {
		t.Errorf("scraped at %s", got)
	}
	if rules := get[[]any](t, objects["PrometheusRule/streambus"], "spec", "groups", 0, "rules"); len(rules) < 10 {
		t.Errorf("%d alerts", len(rules))
	}
	printed, err := exec.Command(program, "telemetry", "alerts").Output()
	if err != nil {
		t.Fatal(err)
	}
	if file, err := os.ReadFile(folder + "/files/alerts.yaml"); err != nil || string(file) != string(printed) {
		t.Errorf("%s/files/alerts.yaml is stale: write what `streambus telemetry alerts` prints (%v)", folder, err)
	}
}

func TestSchemaRejectsInvalidValues(t *testing.T) {
	for values, want := range map[string]string{
		"replicas: 2":                     "replicas",
		"storage: {size: much}":           "size",
		"replica: 3":                      "replica",
		"tls: {secret: x}":                "secret",
		"service: {type: Ingress}":        "type",
		"config: {num.partitions: [1,2]}": "num.partitions",

		"config: {log.retention.ms: 9223372036854775807}":                           "quote the value",
		"external: {gateway: {enabled: true, host: k.test}}":                        "needs authentication",
		"admin: {service: {type: LoadBalancer}}":                                    "needs authentication",
		"external: {allowUnauthenticated: true, gateway: {enabled: true}}":          "external.gateway.host",
		"external: {allowUnauthenticated: true, brokers: {enabled: true, host: k}}": "{id}",
		"external: {brokers: {host: '$(reboot)'}}":                                  "host",
		"config: {schema.registry.listener: ':8081'}":                               "schemaRegistry.enabled",
		"config: {metadata.log.dir: /tmp/metadata}":                                 "is not on a persistent volume",

		"{config: {metadata.log.dir: /m}, extraVolumes: [{name: m, emptyDir: {}}], extraVolumeMounts: [{name: m, mountPath: /m}]}": "is not on a persistent volume",

		"{backup: {enabled: true}, objectStore: {url: 's3://b'}}":      "backup.omitCredentials=true",
		"backup: {keySecretName: k, omitCredentials: true}":            "without a key",
		"backup: {enabled: true, omitCredentials: true}":               "objectStore.url",
		"preflight: {enabled: false}":                                  "clusterSecret.secretName",
		"rack: {enabled: true}":                                        "serviceAccount",
		"topics: [{name: t, replicationFactor: 4}]":                    "replicationFactor",
		"acls: [{principal: a, resource: cluster, operations: [all]}]": "authorizer",
		"networkPolicy: {admin: [{podSelector: {}}]}":                  "networkPolicy.enabled",
		"tls: {certManager: {issuerRef: {name: ca}}}":                  "certManager.enabled",

		"controllers: {dedicated: true}":                                     "brokers.replicas",
		"controllers: {storage: {size: 1Gi}}":                                "controllers.dedicated",
		"commonLabels: {app.kubernetes.io/name: kafka}":                      "commonLabels",
		"{podAntiAffinity: required, affinity: {nodeAffinity: {}}}":          "podAntiAffinity",
		"{operator: {enabled: true}, updateStrategy: {type: RollingUpdate}}": "updateStrategy",
		"preflight: {skipChecks: [voters]}":                                  "skipChecks",
		"listeners: {apps: {tls: false}}":                                    "needs a port",
		"listeners: {a: {port: 9096}, b: {port: 9096}}":                      "needs a port",
		"listeners: {admin: {port: 9096}}":                                   "reserved",
		"listeners: {clients: {port: 9096}}":                                 "takes only",
		"listeners: {external: {tls: false}}":                                "external.brokers.enabled",
		"listeners: {clients: {tls: true}}":                                  "tls.secretName",
		"listeners: {clients: {authentication: mtls}}":                       "needs TLS",
		"listeners: {clients: {authentication: sasl}}":                       "sasl.secretName",

		"{sasl: {secretName: u}, external: {gateway: {enabled: true, host: k}}, listeners: {gateway: {authentication: none}}}": "needs authentication",
		"{sasl: {secretName: u}, service: {type: LoadBalancer}, listeners: {old: {port: 9096, authentication: none}}}":         "expose listeners.old",
		"{maintenance: {enabled: true}, updateStrategy: {rollingUpdate: {partition: 1}}}":                                      "must replace all pods",

		"external: {allowUnauthenticated: true, brokers: {enabled: true, type: NodePort}}": "external.brokers.port",
		"{service: {type: NodePort}, external: {loadBalancerSourceRanges: [127.0.0.0/8]}}": "cannot restrict",
	} {
		if _, err := tryRender(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", values, err)
		}
	}
}

func TestSecuredAdminPort(t *testing.T) {
	t.Parallel()
	objects := render(t, `
config: {listener.name.admin.ssl.keystore.location: /etc/streambus/tls/tls-combined.pem}
service: {admin: false}
serviceMonitor: {enabled: true, tlsConfig: {serverName: streambus}, basicAuth: {username: {name: scraper, key: user}}}
`)
	for _, probe := range []string{"startupProbe", "livenessProbe", "readinessProbe"} {
		if scheme := get[string](t, objects["StatefulSet/streambus"], "spec", "template", "spec", "containers", 0, probe, "httpGet", "scheme"); scheme != "HTTPS" {
			t.Errorf("%s uses %s", probe, scheme)
		}
	}
	if ports := get[[]any](t, objects["Service/streambus"], "spec", "ports"); len(ports) != 1 {
		t.Errorf("the clients' Service has the ports %v", ports)
	}
	endpoint := get[object](t, objects["ServiceMonitor/streambus"], "spec", "endpoints", 0)
	if endpoint["scheme"] != "https" || endpoint["tlsConfig"] == nil || endpoint["basicAuth"] == nil {
		t.Errorf("the scraper's endpoint is %v", endpoint)
	}
}
