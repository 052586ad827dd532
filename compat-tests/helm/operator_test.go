package helm

import (
	"reflect"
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
		for _, name := range []string{"Deployment/streambus-operator", "Role/streambus-operator", "Service/streambus-operator", "Job/streambus-prepare"} {
			if _, _, err := strict.Decode(encode(t, with[name]), nil, nil); err != nil || without[name] != nil {
				t.Errorf("%s is invalid, or exists without the operator: %v", name, err)
			}
		}
	}
}
