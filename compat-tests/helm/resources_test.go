package helm

import (
	"fmt"
	"strings"
	"testing"
)

func TestResourceValuesSelectPermissionsAndCRDs(t *testing.T) {
	const topics, users = "CustomResourceDefinition/kafkatopics.streambus.io", "CustomResourceDefinition/kafkausers.streambus.io"
	for values, want := range map[string]struct{ present, absent string }{
		"enabled: false":                         {"", topics + " " + users + " kafkatopics secrets"},
		"enabled: true":                          {topics + " " + users + " secrets kafka.strimzi.io --strimzi-cluster=streambus --delete-topics=false", ""},
		"enabled: true, users: {enabled: false}": {topics + " --users=false", "kafkausers secrets"},
		"enabled: true, topics: {enabled: false}, strimzi: {enabled: false}":    {users + " --topics=false", "kafkatopics strimzi"},
		"enabled: true, installCRDs: false":                                     {"kafkatopics kafkausers", "CustomResourceDefinition"},
		"enabled: true, topics: {delete: true}, strimzi: {cluster: my-cluster}": {"--delete-topics=true --strimzi-cluster=my-cluster", ""},
	} {
		var text string
		for name, o := range render(t, "operator: {"+values+"}") {
			switch {
			case strings.HasPrefix(name, "CustomResourceDefinition/"):
				text += name + " "
				if get[string](t, o, "metadata", "annotations", "helm.sh/resource-policy") != "keep" {
					t.Errorf("an uninstall would delete %s", name)
				}
			case name == "Role/streambus-operator-resources":
				text += fmt.Sprint(o["rules"])
			case name == "Deployment/streambus-operator":
				text += fmt.Sprint(get[[]any](t, o, "spec", "template", "spec", "containers", 0, "command"))
			}
		}
		for word := range strings.FieldsSeq(want.present) {
			if !strings.Contains(text, word) {
				t.Errorf("%s: %s is missing from %s", values, word, text)
			}
		}
		for word := range strings.FieldsSeq(want.absent) {
			if strings.Contains(text, word) {
				t.Errorf("%s: unexpected %s in %s", values, word, text)
			}
		}
	}
}

func TestResourceValuesWithoutEffectAreRejected(t *testing.T) {
	for values, want := range map[string]string{
		"topics: {delete: true}":                                "operator.enabled=true",
		"strimzi: {cluster: a}":                                 "operator.enabled=true",
		"enabled: true, topics: {enabled: false, delete: true}": "operator.topics.enabled=true",
		"enabled: true, strimzi: {enabled: false, cluster: a}":  "operator.strimzi.enabled=true",
	} {
		if _, err := tryRender(t, "operator: {"+values+"}"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %s", values, err, want)
		}
	}
}
