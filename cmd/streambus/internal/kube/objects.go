package kube

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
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

// EnsureSecret creates a Secret with a random value under the key "secret", unless the Secret exists. It never reads a Secret.
func (c *Client) EnsureSecret(ctx context.Context, name string) error {
	body, err := json.Marshal(map[string]any{
		"apiVersion": "v1",
		"kind":       "Secret",
		"metadata":   map[string]string{"name": name},
		"stringData": map[string]string{"secret": rand.Text() + rand.Text()},
	})
	if err != nil {
		return err
	}
	err = c.do(ctx, http.MethodPost, "/api/v1/namespaces/"+url.PathEscape(c.namespace)+"/secrets", body, &struct{}{})
	if hasReason(err, "AlreadyExists") {
		return nil
	}
	return err
}

// Size is the size of a cluster. Node IDs start at 0, and the voters come first.
type Size struct {
	Voters int
	Nodes  int // voters and broker-only nodes
}

// DeployedSize returns the size of the cluster that a StatefulSet of the chart runs, or false if the StatefulSet does not exist.
func (c *Client) DeployedSize(ctx context.Context, statefulSet string) (Size, bool, error) {
	type variable struct{ Name, Value string }
	type podSpec struct{ Containers []struct{ Env []variable } }
	var object struct {
		Spec struct {
			Replicas int
			Template struct{ Spec podSpec }
		}
	}
	path := "/apis/apps/v1/namespaces/" + url.PathEscape(c.namespace) + "/statefulsets/" + url.PathEscape(statefulSet)
	if err := c.do(ctx, http.MethodGet, path, nil, &object); hasReason(err, "NotFound") {
		return Size{}, false, nil
	} else if err != nil {
		return Size{}, false, err
	}
	for _, container := range object.Spec.Template.Spec.Containers {
		for _, v := range container.Env {
			if v.Name == "KAFKA_CONTROLLER_QUORUM_VOTERS" {
				return Size{Voters: strings.Count(v.Value, "@"), Nodes: object.Spec.Replicas}, true, nil
			}
		}
	}
	return Size{}, false, fmt.Errorf("the StatefulSet %s lists no quorum voters, so it does not belong to this chart", statefulSet)
}
