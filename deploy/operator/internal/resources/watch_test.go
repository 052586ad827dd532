package resources

import (
	"fmt"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
)

// servedVersions has both kinds in each of its versions.
type servedVersions struct {
	discovery.ServerResourcesInterface
	versions    map[string]bool
	terminating map[string]bool // by kind
}

func (s servedVersions) ServerResourcesForGroupVersion(version string) (*metav1.APIResourceList, error) {
	if !s.versions[version] {
		return nil, apierrors.NewNotFound(schema.GroupResource{}, version)
	}
	list := &metav1.APIResourceList{}
	for _, kind := range []string{topicKind, userKind} {
		verbs := []string{"delete", "deletecollection", "get", "list", "watch"}
		if !s.terminating[kind] {
			verbs = append(verbs, "patch", "create", "update")
		}
		status := metav1.APIResource{Kind: kind, Verbs: []string{"get", "patch", "update"}}
		list.APIResources = append(list.APIResources, metav1.APIResource{Kind: kind, Verbs: verbs}, status)
	}
	return list, nil
}

func TestOneVersionOfEachInstalledKindIsWatched(t *testing.T) {
	versions := map[string]bool{}
	w := &Watcher{Options: Options{Users: true, StrimziCluster: "my-cluster"}, discovery: servedVersions{versions: versions}}
	installed := func() string { return fmt.Sprint(must(w.installed())) }
	equal(t, "no CRDs", installed(), "[]")
	versions["kafka.strimzi.io/v1"] = true
	equal(t, "v1", installed(), "[kafka.strimzi.io/v1, Kind=KafkaUser]")
	versions["kafka.strimzi.io/v1beta2"], versions["streambus.io/v1"] = true, true
	equal(t, "all", installed(), "[streambus.io/v1, Kind=KafkaUser kafka.strimzi.io/v1beta2, Kind=KafkaUser]")
	w.Options = Options{Topics: true}
	equal(t, "without Strimzi", installed(), "[streambus.io/v1, Kind=KafkaTopic]")
}
