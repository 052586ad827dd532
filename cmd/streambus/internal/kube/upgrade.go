package kube

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Upgrade is the change of one StatefulSet.
type Upgrade struct {
	Wanted *StatefulSet
	// Deployed is nil before the installation. If only the pods are left, as after `kubectl delete --cascade=orphan`, it is derived from them.
	Deployed *StatefulSet
	Pods     map[int]*Pod // by ordinal, which is the node ID
}

// ReadUpgrade returns the current state of the StatefulSet that wanted replaces.
func (c *Client) ReadUpgrade(ctx context.Context, wanted *StatefulSet) (*Upgrade, error) {
	deployed, err := c.StatefulSet(ctx, wanted.Metadata.Name)
	if err != nil {
		return nil, err
	}
	pods, err := list[Pod](ctx, c, c.path("/api/v1", "pods"), wanted.Spec.Selector.MatchLabels)
	if err != nil {
		return nil, err
	}
	return newUpgrade(wanted, deployed, pods), nil
}

func newUpgrade(wanted, deployed *StatefulSet, pods []Pod) *Upgrade {
	u := &Upgrade{Wanted: wanted, Deployed: deployed, Pods: map[int]*Pod{}}
	last := -1
	for i := range pods {
		suffix, own := strings.CutPrefix(pods[i].Metadata.Name, wanted.Metadata.Name+"-")
		// The pods of an uninstalled release may still be terminating.
		if ordinal, err := strconv.Atoi(suffix); own && err == nil && pods[i].Metadata.DeletionTimestamp == "" {
			u.Pods[ordinal] = &pods[i]
			last = max(last, ordinal)
		}
	}
	if deployed == nil && last >= 0 {
		orphans := *wanted
		orphans.Spec.Replicas = last + 1 - wanted.Spec.Ordinals.Start
		orphans.Spec.Template = *u.Pods[last]
		u.Deployed = &orphans
	}
	return u
}

var chartVersion = regexp.MustCompile(`-\d+\.\d+\.\d+.*`)

// CheckNames fails if the release has a StatefulSet of this chart that the upgrade would replace with one of another name, and so of empty volumes.
func (c *Client) CheckNames(ctx context.Context, wanted []*StatefulSet) error {
	labels := wanted[0].Metadata.Labels
	deployed, err := list[StatefulSet](ctx, c, c.path("/apis/apps/v1", "statefulsets"), nil)
	if err != nil {
		return err
	}
	for _, set := range deployed {
		// Argo CD may overwrite the StatefulSet's own instance label with the application's name.
		if set.Spec.Selector.MatchLabels[instanceLabel] != labels[instanceLabel] {
			continue
		}
		// A parent chart's other dependencies, and other aliases of this chart, have other chart names.
		sameChart := chartVersion.ReplaceAllString(set.Metadata.Labels[chartLabel], "") == chartVersion.ReplaceAllString(labels[chartLabel], "")
		kept := slices.ContainsFunc(wanted, func(w *StatefulSet) bool {
			return w.Metadata.Name == set.Metadata.Name && maps.Equal(w.Spec.Selector.MatchLabels, set.Spec.Selector.MatchLabels)
		})
		if sameChart && !kept && set.Metadata.DeletionTimestamp == "" {
			return fmt.Errorf("the upgrade would abandon the StatefulSet %s and its volumes: restore nameOverride, fullnameOverride and controllers.dedicated, "+
				"which cannot change after installation", set.Metadata.Name)
		}
	}
	return nil
}

// CheckVoterAddresses fails if the quorum's addresses change.
func (u *Upgrade) CheckVoterAddresses() error {
	if before, after := u.Deployed.Spec.Template.variable(votersVariable), u.Wanted.Spec.Template.variable(votersVariable); before != after {
		return fmt.Errorf("the quorum voters cannot change from %s to %s: restore controllers.dedicated and clusterDomain, which are fixed at installation", before, after)
	}
	return nil
}

// CheckStorage fails if the claim templates change. Kubernetes would reject that, but only after Helm has changed other objects.
func (u *Upgrade) CheckStorage() error {
	same := slices.EqualFunc(u.Deployed.Spec.VolumeClaimTemplates, u.Wanted.Spec.VolumeClaimTemplates, func(a, b claim) bool {
		return a.Spec.StorageClassName == b.Spec.StorageClassName && a.Spec.Resources.Requests.Storage.equal(b.Spec.Resources.Requests.Storage) &&
			maps.Equal(a.Metadata.Labels, b.Metadata.Labels) && maps.Equal(a.Metadata.Annotations, b.Metadata.Annotations)
	})
	if same {
		return nil
	}
	return fmt.Errorf("the storage values of a StatefulSet are immutable: restore them. To grow the volumes, set operator.volumeSize, or resize the "+
		"PersistentVolumeClaims, run `kubectl delete statefulset %s --cascade=orphan` and upgrade again", u.Wanted.Metadata.Name)
}

// CheckPeers fails if a new pod could not talk to one that is serving. It compares with the pods and not with their template, so that
// the rollback of a stuck rollout passes.
func (u *Upgrade) CheckPeers() error {
	next := &u.Wanted.Spec.Template
	if next.inMaintenance() {
		return nil
	}
	alone := u.Deployed.Spec.Replicas == 1 && strings.HasPrefix(next.variable(votersVariable), "0@")
	for _, ordinal := range slices.Sorted(maps.Keys(u.Pods)) {
		pod := u.Pods[ordinal]
		if !pod.serving() {
			continue
		}
		var errs []error
		before, after := pod.protocol(), next.protocol()
		addsSASL := strings.HasPrefix(after, "SASL_") && !strings.HasPrefix(before, "SASL_")
		if before != after && (!alone || addsSASL) {
			remedy := "keep it with listeners.clients and add another listener, or change it together with maintenance.enabled=true"
			if addsSASL {
				remedy += ". First create the users with `cli.sh user add`, because the Secret's users are created only at installation"
			}
			errs = append(errs, fmt.Errorf("a rolling update cannot change the protocol of port 9092 from %s to %s: %s", before, after, remedy))
		}
		if before, after := pod.volume("cluster").Secret.SecretName, next.volume("cluster").Secret.SecretName; before != after && !alone {
			errs = append(errs, fmt.Errorf("nodes with the cluster secret in %s may be unable to reach those with the one in %s: restore clusterSecret.secretName, or, "+
				"if the new Secret contains the old secret, set preflight.skipChecks={compatibility}", after, before))
		}
		if len(errs) > 0 {
			return errors.Join(errs...)
		}
	}
	return nil
}

// CheckLogDirs fails if a new pod would lack a log directory of one that is serving, and so start without that data.
func (u *Upgrade) CheckLogDirs() error {
	next := u.Wanted.Spec.Template.logDirs()
	for _, ordinal := range slices.Sorted(maps.Keys(u.Pods)) {
		pod := u.Pods[ordinal]
		for _, dir := range pod.logDirs() {
			if pod.serving() && !slices.Contains(next, dir) {
				return fmt.Errorf("the nodes would start without their data in %s: restore log.dirs in config, or, if you have moved the data, "+
					"set preflight.skipChecks={compatibility}", dir)
			}
		}
	}
	return nil
}

// Serving reports whether any node of the StatefulSet is ready.
func (u *Upgrade) Serving() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(u.Pods)), (*Pod).serving)
}
