package helm

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

// Kubernetes rejects an upgrade that changes these fields, which the chart 0.4.0 has set.
func TestImmutableFieldsKeepTheirValues(t *testing.T) {
	var want object
	if err := yaml.Unmarshal([]byte(`
serviceName: streambus-nodes
podManagementPolicy: Parallel
selector: {matchLabels: {app.kubernetes.io/name: streambus, app.kubernetes.io/instance: streambus}}
volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}}]
`), &want); err != nil {
		t.Fatal(err)
	}
	spec := get[object](t, render(t, variants["production"]+"commonLabels: {team: data}")["StatefulSet/streambus"], "spec")
	for field, value := range want {
		if !reflect.DeepEqual(spec[field], value) {
			t.Errorf("%s is %v, want %v", field, spec[field], value)
		}
	}
}

// helm upgrade --reuse-values renders the chart with the defaults of the installed one.
func TestValuesAddedSince040MayBeMissing(t *testing.T) {
	want := nodePod(t, render(t, ""))
	c := load(t)
	for _, key := range strings.Fields(`enabled nameOverride fullnameOverride commonLabels controllers maintenance listeners initContainers sidecars
		openShift podSecurityContext containerSecurityContext startupProbe livenessProbe readinessProbe updateStrategy minReadySeconds
		statefulSetAnnotations ipFamilyPolicy podAntiAffinity operator`) {
		delete(c.Values, key)
	}
	c.Values["preflight"] = object{"enabled": true}
	c.Values["storage"] = object{"size": "10Gi", "storageClass": ""}
	values, err := chartutil.ToRenderValues(c, nil, chartutil.ReleaseOptions{Name: "streambus", Namespace: "prod", IsUpgrade: true}, chartutil.DefaultCapabilities)
	if err != nil {
		t.Fatal(err)
	}
	files, err := engine.Render(c, values)
	if err != nil {
		t.Fatal(err)
	}
	var set appsv1.StatefulSet
	if err := yaml.UnmarshalStrict([]byte(files["streambus/templates/nodes.yaml"]), &set); err != nil || !reflect.DeepEqual(set.Spec.Template.Spec, want) {
		t.Errorf("%v: the pod is %v, want %v", err, set.Spec.Template.Spec, want)
	}
}

func TestChecksumChangesExactlyWithThePodTemplate(t *testing.T) {
	checksum := func(values string) string {
		return get[string](t, render(t, values)["StatefulSet/streambus"], "spec", "template", "metadata", "annotations", "streambus.io/template-checksum")
	}
	for values, rolls := range map[string]bool{
		"config: {num.partitions: 2}": true, "resources: {limits: {memory: 3Gi}}": true, "podLabels: {a: b}": true, "podAnnotations: {a: b}": true,
		"brokers: {replicas: 2}": false, "topics: [{name: t}]": false, "updateStrategy: {type: OnDelete}": false, "preflight: {skipChecks: [health]}": false,
	} {
		if changed := checksum(values) != checksum(""); changed != rolls {
			t.Errorf("%s: the checksum changes: %t", values, changed)
		}
	}
}

func TestPodsReadNoMutableConfigMap(t *testing.T) {
	for _, v := range nodePod(t, render(t, variants["production"])).Volumes {
		if v.ConfigMap != nil {
			t.Errorf("an upgrade would change the volume %s of old pods", v.Name)
		}
	}
}

func TestPreflightStartsWithoutTheReleasesVolumes(t *testing.T) {
	pod := decode[batchv1.Job](t, render(t, variants["production"])["Job/streambus-preflight"]).Spec.Template.Spec
	for _, v := range pod.Volumes {
		if v.EmptyDir == nil && (v.Secret == nil || v.Secret.Optional == nil || !*v.Secret.Optional) {
			t.Errorf("the hook waits for %v", v)
		}
	}
	if from := fmt.Sprint(pod.Containers[0].EnvFrom); strings.Count(from, "Optional:*true") != 2 {
		t.Errorf("the hook's variables are from %s", from)
	}
}

func TestCustomizedPods(t *testing.T) {
	objects := render(t, variants["customized"])
	node := nodePod(t, objects)
	for _, pod := range []corev1.PodSpec{node, decode[batchv1.Job](t, objects["Job/streambus-preflight"]).Spec.Template.Spec} {
		if c := pod.SecurityContext; c.RunAsUser != nil || c.RunAsGroup != nil || c.FSGroup != nil || !*c.RunAsNonRoot || len(c.SupplementalGroups) != 1 {
			t.Errorf("the pod's security context is %v", c)
		}
		if c := pod.Containers[0].SecurityContext; *c.ReadOnlyRootFilesystem || *c.AllowPrivilegeEscalation {
			t.Errorf("the container's security context is %v", c)
		}
	}
	if node.InitContainers[1].Name != "fetch" || node.Containers[1].Name != "agent" || node.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		t.Errorf("the pod is %v", node)
	}
	if probe := node.Containers[0].ReadinessProbe; probe.PeriodSeconds != 1 || probe.TimeoutSeconds != 5 || probe.HTTPGet.Path != "/readyz?caught-up" {
		t.Errorf("the readiness probe is %v", probe)
	}
	for name, o := range objects {
		if get[object](t, o, "metadata", "labels")["team"] != "data" {
			t.Errorf("%s lacks commonLabels", name)
		}
	}
}

func TestNameOverrides(t *testing.T) {
	for values, want := range map[string]string{"fullnameOverride: kafka": "kafka", "nameOverride: kafka": "streambus-kafka"} {
		objects := render(t, values)
		if objects["StatefulSet/"+want] == nil || objects["Service/"+want+"-nodes"] == nil || objects["Job/"+want+"-preflight"] == nil {
			t.Errorf("%s: objects named %s are missing", values, want)
		}
	}
}

func TestClientsAreNotSentToDedicatedControllers(t *testing.T) {
	objects := render(t, variants["dedicated controllers"])
	set := decode[appsv1.StatefulSet](t, objects["StatefulSet/streambus-controller"])
	for name, o := range objects {
		if o["kind"] != "Service" {
			continue
		}
		selected := labels.SelectorFromSet(decode[corev1.Service](t, o).Spec.Selector).Matches(labels.Set(set.Spec.Template.Labels))
		if selected != (name == "Service/"+set.Spec.ServiceName) {
			t.Errorf("%s selects the controllers: %t", name, selected)
		}
	}
	pod := set.Spec.Template.Spec
	if size := set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String(); size != "1Gi" || pod.NodeSelector["pool"] != "small" ||
		pod.Containers[0].Resources.Limits.Memory().String() != "1Gi" || nodePod(t, objects).NodeSelector != nil {
		t.Errorf("the controllers have %s and the pod %v", size, pod)
	}
}

func TestMaintenanceRunsNoNodeAndNoProvisioning(t *testing.T) {
	objects := render(t, variants["maintenance"])
	c, normal := nodePod(t, objects).Containers[0], nodePod(t, render(t, "")).Containers[0]
	if strings.Contains(fmt.Sprint(c.Command), "serve") || c.LivenessProbe != nil || c.StartupProbe != nil || objects["Job/streambus-provision"] != nil {
		t.Errorf("the container is %v", c)
	}
	if !reflect.DeepEqual(c.Env, normal.Env) || !reflect.DeepEqual(c.VolumeMounts, normal.VolumeMounts) {
		t.Errorf("offline commands would not see the node's settings: %v", c)
	}
}

// Without a partition, Kubernetes recreates the pods that a rollout has not reached with the old revision.
func TestRollingUpdateAlwaysHasAPartition(t *testing.T) {
	for strategy, want := range map[string]float64{"{type: RollingUpdate}": 0, "{rollingUpdate: {partition: 2}}": 2} {
		set := render(t, "updateStrategy: "+strategy)["StatefulSet/streambus"]
		if got := get[float64](t, set, "spec", "updateStrategy", "rollingUpdate", "partition"); got != want {
			t.Errorf("%s: the partition is %v", strategy, got)
		}
	}
}

func TestNotes(t *testing.T) {
	const exposed = "anyone who can read pods"
	for _, c := range []struct {
		values, text string
		want         bool
	}{
		{"config: {ssl.key.password: made-up}", exposed, true},
		{`config: {listener.name.apps.plain.sasl.jaas.config: 'PlainLoginModule required user_a="made-up";'}`, exposed, true},
		{"config: {ssl.key.password: '${directory:/mnt/keys:password}', admin.password.login.enable: true}", exposed, false},
		{"{sasl: {secretName: u, superUsers: [admin, ANONYMOUS]}, listeners: {clients: {authentication: none}}}", "ANONYMOUS is a super user", true},
		{"config: {super.users: 'User:admin;User:ANONYMOUS'}", "ANONYMOUS is a super user", true},
		{"{sasl: {secretName: u}, listeners: {clients: {authentication: none}}}", "ANONYMOUS is a super user", false},
		{"operator: {enabled: true}", "streambus-operator wait", true},
		{"", "streambus-operator wait", false},
	} {
		files, err := tryRender(t, c.values)
		if notes := files["streambus/templates/NOTES.txt"]; err != nil || strings.Contains(notes, c.text) != c.want || strings.Contains(notes, "made-up") {
			t.Errorf("%s: %v: %s", c.values, err, notes)
		}
	}
}

// The preflight compares this annotation.
func TestPodsNameTheirLogDirectories(t *testing.T) {
	for values, want := range map[string]string{"": "/var/lib/kafka/data/streambus", "config: {log.dirs: '/a,/b'}": "/a,/b"} {
		objects := render(t, values)
		got := get[string](t, objects["StatefulSet/streambus"], "spec", "template", "metadata", "annotations", "streambus.io/log-dirs")
		if got != want || !strings.Contains(properties(t, objects), "log.dirs="+want+"\n") {
			t.Errorf("%s: the annotation is %s", values, got)
		}
	}
}
