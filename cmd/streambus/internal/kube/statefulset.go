package kube

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// Labels, annotations and variables that the chart sets.
const (
	instanceLabel         = "app.kubernetes.io/instance"
	chartLabel            = "helm.sh/chart"
	checksumAnnotation    = "streambus.io/template-checksum"
	logDirsAnnotation     = "streambus.io/log-dirs"
	maintenanceAnnotation = "streambus.io/maintenance"
	votersVariable        = "KAFKA_CONTROLLER_QUORUM_VOTERS"
)

// onDelete is the update strategy under which Kubernetes replaces no pod by itself.
const onDelete = "OnDelete"

// Metadata has the fields of an object's metadata that the hooks read.
type Metadata struct {
	Name, UID           string
	Labels, Annotations map[string]string
	DeletionTimestamp   string
}

// StatefulSet has the fields of a StatefulSet that the hooks read.
type StatefulSet struct {
	Metadata Metadata
	Spec     struct {
		Replicas       int
		Ordinals       struct{ Start int }
		Selector       struct{ MatchLabels map[string]string }
		UpdateStrategy struct {
			Type          string
			RollingUpdate struct{ Partition int }
		}
		Template             Pod
		VolumeClaimTemplates []claim
	}
}

type claim struct {
	Metadata Metadata
	Spec     struct {
		StorageClassName string
		Resources        struct{ Requests struct{ Storage quantity } }
	}
}

// Pod is a pod or a pod template.
type Pod struct {
	Metadata Metadata
	Spec     struct {
		Containers []struct {
			Name string
			Env  []struct{ Name, Value string }
		}
		Volumes []volume
	}
	Status struct {
		Phase      string
		Conditions []condition
	}
}

type volume struct {
	Name   string
	Secret struct{ SecretName string }
}

type condition struct{ Type, Status string }

// Size is the size of a cluster.
type Size struct {
	Voters int
	Nodes  int // brokers, with the IDs from 0
}

// Size returns the size of the cluster whose brokers the StatefulSet runs.
func (s *StatefulSet) Size() (Size, error) {
	voters := s.Spec.Template.variable(votersVariable)
	if voters == "" {
		return Size{}, fmt.Errorf("the StatefulSet %s lists no quorum voters, so it does not belong to this chart: choose another release name", s.Metadata.Name)
	}
	return Size{Voters: strings.Count(voters, "@"), Nodes: s.Spec.Replicas}, nil
}

// variable returns a variable of the node's container. As in Kubernetes, the last definition counts.
func (p *Pod) variable(name string) (value string) {
	for _, c := range p.Spec.Containers {
		for _, v := range c.Env {
			if c.Name == "streambus" && v.Name == name {
				value = v.Value
			}
		}
	}
	return value
}

// protocol returns the security protocol of the inter-broker listener.
func (p *Pod) protocol() string {
	for pair := range strings.SplitSeq(p.variable("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"), ",") {
		if name, protocol, _ := strings.Cut(pair, ":"); name == p.variable("KAFKA_INTER_BROKER_LISTENER_NAME") {
			return protocol
		}
	}
	return ""
}

// volume returns the zero value if the pod has no such volume.
func (p *Pod) volume(name string) volume {
	for _, v := range p.Spec.Volumes {
		if v.Name == name {
			return v
		}
	}
	return volume{}
}

// logDirs returns nothing for a pod of the chart 0.4.0 or earlier.
func (p *Pod) logDirs() (dirs []string) {
	for dir := range strings.SplitSeq(p.Metadata.Annotations[logDirsAnnotation], ",") {
		if dir = strings.TrimSpace(dir); dir != "" {
			dirs = append(dirs, path.Clean(dir))
		}
	}
	return dirs
}

func (p *Pod) inMaintenance() bool { return p.Metadata.Annotations[maintenanceAnnotation] == "true" }

// runsNode reports whether the pod belongs to a StatefulSet, unlike a hook's, and has started a node that is not about to stop.
func (p *Pod) runsNode() bool {
	return p.Metadata.Labels["statefulset.kubernetes.io/pod-name"] != "" && p.Status.Phase == "Running" && p.Metadata.DeletionTimestamp == "" && !p.inMaintenance()
}

// serving reports whether the pod runs a node that is ready. A nil pod does not.
func (p *Pod) serving() bool {
	return p != nil && p.Metadata.DeletionTimestamp == "" && !p.inMaintenance() && slices.Contains(p.Status.Conditions, condition{"Ready", "True"})
}
