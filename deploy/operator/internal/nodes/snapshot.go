package nodes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

// Annotations of the operator's Service. Each has one writer. Hooks and operators of different releases share them.
const (
	settingsAnnotation = "streambus.io/settings"      // the chart
	requestAnnotation  = "streambus.io/drain-request" // the hook
	stateAnnotation    = "streambus.io/state"         // the operator
)

// Names that the chart gives to the nodes' objects.
const (
	maintenanceAnnotation = "streambus.io/maintenance"
	checksumAnnotation    = "streambus.io/template-checksum"
	containerName         = "streambus"
	claimTemplateName     = "data"
)

// settings come from the chart's values.
type settings struct {
	Controllers          string            `json:"controllers"` // the StatefulSet of dedicated controllers
	Voters               int32             `json:"voters"`
	AcceptDowntime       bool              `json:"acceptDowntime"`
	VolumeSize           resource.Quantity `json:"volumeSize"`
	ControllerVolumeSize resource.Quantity `json:"controllerVolumeSize"`
}

// snapshot also has the objects that actions change.
type snapshot struct {
	plan.Snapshot
	settings  settings
	service   *corev1.Service
	pods      map[string]*corev1.Pod
	claims    map[string]*corev1.PersistentVolumeClaim
	checksums []string // of the StatefulSets' pod templates
}

func (r Release) get(ctx context.Context, name string, object client.Object) error {
	return r.Client.Get(ctx, client.ObjectKey{Namespace: r.Namespace, Name: name}, object)
}

// readService returns a snapshot that has only the Service and its annotations.
func (r Release) readService(ctx context.Context) (*snapshot, error) {
	s := &snapshot{service: &corev1.Service{}}
	if err := r.get(ctx, r.Name+"-operator", s.service); err != nil {
		return nil, err
	}
	for key, value := range map[string]any{settingsAnnotation: &s.settings, requestAnnotation: &s.Request, stateAnnotation: &s.State} {
		if text, ok := s.service.Annotations[key]; ok {
			if err := json.Unmarshal([]byte(text), value); err != nil {
				return nil, fmt.Errorf("annotation %s of Service %s: %w", key, s.service.Name, err)
			}
		}
	}
	return s, nil
}

// snapshot reads everything but the cluster. It fails only without the Service, where nothing can be reported.
func (r Release) snapshot(ctx context.Context) (*snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := r.readService(ctx)
	if err != nil {
		return nil, err
	}
	s.Now = time.Now()
	s.pods = map[string]*corev1.Pod{}
	s.claims = map[string]*corev1.PersistentVolumeClaim{}
	s.Brokers, err = r.addStatefulSet(ctx, s, r.Name, s.settings.VolumeSize)
	if err == nil && s.settings.Controllers != "" {
		_, err = r.addStatefulSet(ctx, s, s.settings.Controllers, s.settings.ControllerVolumeSize)
	}
	if err != nil {
		s.Incomplete = err.Error()
	}
	return s, nil
}

func replicas(set *appsv1.StatefulSet) int32 {
	if set.Spec.Replicas == nil {
		return 1
	}
	return *set.Spec.Replicas
}

// addStatefulSet returns the node IDs of a StatefulSet, which are the ordinals of its pods.
func (r Release) addStatefulSet(ctx context.Context, s *snapshot, name string, volumeSize resource.Quantity) (nodes plan.Range, _ error) {
	var set appsv1.StatefulSet
	if err := r.get(ctx, name, &set); err != nil {
		return nodes, err
	}
	if set.Status.ObservedGeneration < set.Generation {
		return nodes, fmt.Errorf("the newest revision of StatefulSet %s is not known yet", name)
	}
	s.checksums = append(s.checksums, set.Spec.Template.Annotations[checksumAnnotation])
	maintenance := set.Annotations[maintenanceAnnotation] == "true"
	s.Maintenance = s.Maintenance || maintenance
	if set.Spec.UpdateStrategy.Type != appsv1.OnDeleteStatefulSetStrategyType && !maintenance {
		return nodes, fmt.Errorf("the update strategy of StatefulSet %s is not OnDelete", name)
	}
	if set.Spec.Ordinals != nil {
		nodes.First = set.Spec.Ordinals.Start
	}
	nodes.End = nodes.First + replicas(&set)

	var pods corev1.PodList
	var claims corev1.PersistentVolumeClaimList
	ofSet := []client.ListOption{client.InNamespace(r.Namespace), client.MatchingLabels(set.Spec.Selector.MatchLabels)}
	err := r.Client.List(ctx, &pods, ofSet...)
	if !volumeSize.IsZero() {
		err = errors.Join(err, r.Client.List(ctx, &claims, client.InNamespace(r.Namespace))) // claims that were created by hand may lack the labels
	}
	if err != nil {
		return nodes, err
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		s.pods[pod.Name] = pod
		if node, err := strconv.ParseInt(strings.TrimPrefix(pod.Name, name+"-"), 10, 32); err == nil && int32(node) >= nodes.End {
			s.Surplus = append(s.Surplus, int32(node))
		}
	}
	for i := range claims.Items {
		s.claims[claims.Items[i].Name] = &claims.Items[i]
	}
	for node := nodes.First; node < nodes.End; node++ {
		p := plan.Pod{Name: fmt.Sprintf("%s-%d", name, node), StatefulSet: name, Node: node}
		p.Voter = name == s.settings.Controllers || s.settings.Controllers == "" && node < s.settings.Voters
		if pod := s.pods[p.Name]; pod != nil {
			p.Transient = transient(pod, s.Now)
			p.Outdated = pod.Labels[appsv1.ControllerRevisionHashLabelKey] != set.Status.UpdateRevision
			p.Phase, p.Failure = describePod(pod, time.Duration(set.Spec.MinReadySeconds)*time.Second, s.Now)
		}
		s.Pods = append(s.Pods, p)
		if claim := s.claims[claimTemplateName+"-"+p.Name]; claim != nil && claim.Status.Phase == corev1.ClaimBound {
			s.Volumes = append(s.Volumes, describeClaim(claim, volumeSize.Value()))
		}
	}
	return nodes, nil
}
