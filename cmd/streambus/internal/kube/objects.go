package kube

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// NodeLabel returns the value of a label of a Kubernetes node. A missing label is an error.
func (c *Client) NodeLabel(ctx context.Context, node, label string) (string, error) {
	var object struct {
		Metadata struct{ Labels map[string]string }
	}
	if err := c.do(ctx, http.MethodGet, "/api/v1/nodes/"+url.PathEscape(node), nil, &object); err != nil {
		return "", err
	}
	value := object.Metadata.Labels[label]
	if value == "" {
		return "", fmt.Errorf("node %s has no label %s: add the label, or change rack.nodeLabel", node, label)
	}
	return value, nil
}

// EnsureSecret creates the cluster secret with a random value under the key "secret", unless the Secret exists. It never reads a Secret.
// It fails if running nodes have a secret that was deleted, because a node with a new one could not rejoin them.
func (c *Client) EnsureSecret(ctx context.Context, name string) error {
	secret := map[string]any{
		"apiVersion": "v1",
		"kind":       "Secret",
		"metadata":   map[string]string{"name": name},
		"stringData": map[string]string{"secret": rand.Text() + rand.Text()},
	}
	err := c.do(ctx, http.MethodPost, c.path("/api/v1", "secrets?dryRun=All"), secret, &struct{}{})
	if err == nil {
		err = c.checkSecretUnused(ctx, name)
	}
	if err == nil {
		err = c.do(ctx, http.MethodPost, c.path("/api/v1", "secrets"), secret, &struct{}{})
	}
	if hasReason(err, "AlreadyExists") {
		return nil
	}
	return err
}

func (c *Client) checkSecretUnused(ctx context.Context, name string) error {
	pods, err := list[Pod](ctx, c, c.path("/api/v1", "pods"), nil)
	for _, pod := range pods {
		if pod.runsNode() && pod.volume("cluster").Secret.SecretName == name {
			return fmt.Errorf("the Secret %[1]s is missing, and a new one would lock restarted nodes out of the cluster: restore it from a running pod with "+
				"`kubectl -n %[2]s exec %[3]s -- cat /etc/streambus/cluster/secret | kubectl -n %[2]s create secret generic %[1]s --from-file=secret=/dev/stdin`, "+
				"or delete all pods to start with a new one", name, c.namespace, pod.Metadata.Name)
		}
	}
	return err
}

// PrepareOnDelete removes the default of rollingUpdate from a StatefulSet that changes to OnDelete. Kubernetes rejects the two together, and
// server-side apply cannot remove a field that it has never set. The strategy itself is left to Helm, which must remain its owner.
func (c *Client) PrepareOnDelete(ctx context.Context, u *Upgrade) error {
	if u.Wanted.Spec.UpdateStrategy.Type != onDelete || u.Deployed.Spec.UpdateStrategy.Type == onDelete {
		return nil
	}
	patch := map[string]any{"spec": map[string]any{"updateStrategy": map[string]any{"rollingUpdate": nil}}}
	return c.do(ctx, http.MethodPatch, c.path("/apis/apps/v1", "statefulsets/"+url.PathEscape(u.Wanted.Metadata.Name)), patch, &struct{}{})
}

// Warn records a warning event on a deployed StatefulSet.
func (c *Client) Warn(ctx context.Context, set *StatefulSet, reason, message string) error {
	now := time.Now().UTC().Format(time.RFC3339)
	return c.do(ctx, http.MethodPost, c.path("/api/v1", "events"), map[string]any{
		"metadata": map[string]string{"generateName": set.Metadata.Name + "."},
		"involvedObject": map[string]string{
			"apiVersion": "apps/v1", "kind": "StatefulSet", "namespace": c.namespace, "name": set.Metadata.Name, "uid": set.Metadata.UID,
		},
		"type": "Warning", "reason": reason, "message": message, "source": map[string]string{"component": "streambus-preflight"},
		"firstTimestamp": now, "lastTimestamp": now, "count": 1,
	}, &struct{}{})
}

// StatefulSet returns a StatefulSet, or nil if it does not exist.
func (c *Client) StatefulSet(ctx context.Context, name string) (*StatefulSet, error) {
	var set StatefulSet
	if err := c.do(ctx, http.MethodGet, c.path("/apis/apps/v1", "statefulsets/"+url.PathEscape(name)), nil, &set); hasReason(err, "NotFound") {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &set, nil
}

// list returns the objects of a collection that have all the labels.
func list[T any](ctx context.Context, c *Client, collection string, labels map[string]string) ([]T, error) {
	var selector []string
	for key, value := range labels {
		selector = append(selector, key+"="+value)
	}
	var response struct{ Items []T }
	err := c.do(ctx, http.MethodGet, collection+"?labelSelector="+url.QueryEscape(strings.Join(selector, ",")), nil, &response)
	return response.Items, err
}
