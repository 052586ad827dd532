package helm

import (
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/kubernetes/scheme"
)

// A changed pod template would restart every pod, and a dropped replicas field would scale the StatefulSet to one.
func TestEnablingTheOperatorChangesOnlyTheUpdateStrategy(t *testing.T) {
	strict := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	for _, values := range []string{"", variants["production"], variants["node ports"], "controllers: {dedicated: true}\nbrokers: {replicas: 4}\n"} {
		without, with := render(t, values), render(t, values+"operator: {enabled: true, volumeSize: 20Gi}")
		for name, o := range with {
			if o["kind"] == "StatefulSet" {
				if got := get[string](t, o, "spec", "updateStrategy", "type"); got != "OnDelete" {
					t.Errorf("%s has the update strategy %s", name, got)
				}
				delete(get[object](t, o, "spec"), "updateStrategy")
				if !reflect.DeepEqual(o, without[name]) {
					t.Errorf("%s differs with the operator, given %q", name, values)
				}
			}
		}
		for _, name := range []string{"Deployment/streambus-operator", "Deployment/streambus-rollout", "Role/streambus-operator", "Service/streambus-operator", "Job/streambus-prepare"} {
			if _, _, err := strict.Decode(encode(t, with[name]), nil, nil); err != nil || without[name] != nil {
				t.Errorf("%s is invalid, or exists without the operator: %v", name, err)
			}
		}
	}
}

func TestRolloutDeploymentNamesThePodTemplates(t *testing.T) {
	objects := render(t, "{operator: {enabled: true}, controllers: {dedicated: true}, brokers: {replicas: 3}}")
	checksum := func(name string) string {
		return get[string](t, objects["StatefulSet/"+name], "spec", "template", "metadata", "annotations", "streambus.io/template-checksum")
	}
	got := get[string](t, objects["Deployment/streambus-rollout"], "spec", "template", "spec", "containers", 0, "command", 2)
	if want := "--checksums=" + checksum("streambus") + "," + checksum("streambus-controller"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOperatorIsScrapedAndHasAlerts(t *testing.T) {
	const monitored = "serviceMonitor: {enabled: true}\nprometheusRule: {enabled: true}\n"
	const values = monitored + "operator: {enabled: true}"
	objects := render(t, values)
	monitor, service := objects["ServiceMonitor/streambus-operator"], objects["Service/streambus-operator"]
	for key, want := range get[object](t, monitor, "spec", "selector", "matchLabels") {
		if got := get[string](t, service, "metadata", "labels", key); got != want {
			t.Errorf("the Service has %s=%s, but the monitor selects %s", key, got, want)
		}
	}
	if expr := get[string](t, alertRules(t, values)["StreambusOperatorDown"], "expr"); !strings.Contains(expr, `service=~"streambus-(nodes|controllers|operator)"`) {
		t.Errorf("the alert reads %s", expr)
	}
	if alertRules(t, monitored)["StreambusOperatorDown"] != nil {
		t.Error("the alert exists without an operator")
	}
}
