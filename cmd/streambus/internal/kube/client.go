// Package kube makes the few Kubernetes API requests that the Helm chart's hooks need, with the pod's service account.
// It also decides, in upgrade.go and rollout.go, which upgrades are safe.
// It replaces client-go, which would add more to the binary than the broker itself. The broker never calls it.
package kube

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// ServiceAccountDir is where Kubernetes mounts a pod's credentials.
const ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

const (
	requestTimeout   = 30 * time.Second
	maxResponseBytes = 64 << 20
)

// Client sends requests to the API server of the cluster that the pod runs in.
type Client struct {
	http      *http.Client
	server    string
	token     string
	namespace string
}

// InCluster returns a client that uses the files token, ca.crt and namespace in dir.
func InCluster(dir string, getenv func(string) string) (*Client, error) {
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("not running in a Kubernetes pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set")
	}
	files := map[string]string{}
	for _, name := range []string{"token", "ca.crt", "namespace"} {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, fmt.Errorf("read service account: %w", err)
		}
		files[name] = strings.TrimSpace(string(content))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return nil, fmt.Errorf("%s contains no certificate", filepath.Join(dir, "ca.crt"))
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	return &Client{
		http:      &http.Client{Transport: transport, Timeout: requestTimeout},
		server:    "https://" + net.JoinHostPort(host, port),
		token:     files["token"],
		namespace: files["namespace"],
	}, nil
}

// statusError is the Status object of a failed request.
type statusError struct {
	Reason  string
	Message string
}

func (e *statusError) Error() string { return e.Message }

func hasReason(err error, reason string) bool {
	var status *statusError
	return errors.As(err, &status) && status.Reason == reason
}

// path returns the path of a resource in the pod's namespace.
func (c *Client) path(api, resource string) string {
	return api + "/namespaces/" + url.PathEscape(c.namespace) + "/" + resource
}

func (c *Client) do(ctx context.Context, method, path string, request, response any) error {
	var body bytes.Buffer
	if request != nil {
		if err := json.NewEncoder(&body).Encode(request); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, c.server+path, &body)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	decoder := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes))
	if resp.StatusCode/100 != 2 {
		status := &statusError{Message: resp.Status}
		_ = decoder.Decode(status) // A proxy's error has no Status object.
		return fmt.Errorf("%s %s: %w", method, path, status)
	}
	return decoder.Decode(response)
}
