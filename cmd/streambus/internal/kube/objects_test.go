package kube

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// mockAPI returns a client whose requests all get the response, and the requests.
func mockAPI(t *testing.T, response string) (*Client, chan string) {
	requests := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Method + " " + r.URL.RequestURI() + " " + strings.TrimSpace(string(body))
		_, _ = io.WriteString(w, response)
	}))
	t.Cleanup(server.Close)
	return &Client{http: server.Client(), server: server.URL, namespace: "prod"}, requests
}

func TestOnlyTheChangeToOnDeletePatchesTheStatefulSet(t *testing.T) {
	client, requests := mockAPI(t, "{}")
	rolling, manual := statefulSet(t, 3), statefulSet(t, 3, `"updateStrategy": {}`, `"updateStrategy": {"type": "OnDelete"}`)
	for _, u := range []*Upgrade{{Deployed: rolling, Wanted: rolling}, {Deployed: manual, Wanted: manual}, {Deployed: manual, Wanted: rolling}, {Deployed: rolling, Wanted: manual}} {
		if err := client.PrepareOnDelete(t.Context(), u); err != nil {
			t.Fatal(err)
		}
	}
	if len(requests) != 1 {
		t.Fatalf("%d requests", len(requests))
	}
	if got := <-requests; got != `PATCH /apis/apps/v1/namespaces/prod/statefulsets/bus {"spec":{"updateStrategy":{"rollingUpdate":null}}}` {
		t.Error(got)
	}
}

func TestRenameIsRejectedButOtherChartsAndReleasesAreIgnored(t *testing.T) {
	wanted := statefulSet(t, 3, `"name": "bus"`, `"name": "bus", "labels": {"helm.sh/chart": "streambus-0.5.0-dev", "app.kubernetes.io/instance": "prod"}`,
		`"updateStrategy": {}`, `"selector": {"matchLabels": {"app.kubernetes.io/name": "streambus", "app.kubernetes.io/instance": "prod"}}`)
	for _, c := range []struct{ name, chart, app, release, rejection string }{
		{"bus", "streambus-0.4.0", "streambus", "prod", ""},
		{"other", "streambus-edge-0.4.0", "edge", "prod", ""},
		{"other", "streambus-0.4.0", "streambus", "staging", ""},
		{"old", "streambus-0.4.0", "streambus", "prod", "abandon the StatefulSet old"},
		{"bus", "streambus-0.4.0", "kafka", "prod", "nameOverride"},
	} {
		// As under Argo CD, only the selector names the release.
		client, requests := mockAPI(t, fmt.Sprintf(`{"items": [{"metadata": {"name": %q, "labels": {"helm.sh/chart": %q, "app.kubernetes.io/instance": "application"}},
			"spec": {"selector": {"matchLabels": {"app.kubernetes.io/name": %q, "app.kubernetes.io/instance": %q}}}}]}`, c.name, c.chart, c.app, c.release))
		if err := client.CheckNames(t.Context(), []*StatefulSet{wanted}); !rejects(err, c.rejection) {
			t.Errorf("%+v: error %v", c, err)
		}
		if request := <-requests; strings.Contains(request, "instance") {
			t.Errorf("%s would not list the StatefulSet", request)
		}
	}
}

func TestLostClusterSecretIsNotReplacedBesideRunningNodes(t *testing.T) {
	const node = `{"metadata": {"name": "bus-1", "labels": {"statefulset.kubernetes.io/pod-name": "bus-1"}},
		"spec": {"volumes": [{"name": "cluster", "secret": {"secretName": "bus-cluster"}}]}, "status": {"phase": "Running"}}`
	for name, c := range map[string]struct{ old, new, rejection string }{
		"running node":           {"", "", "exec bus-1"},
		"waiting for the Secret": {"Running", "Pending", ""},
		"hook":                   {"statefulset.kubernetes.io/pod-name", "job-name", ""},
		"other release":          {"bus-cluster", "other-cluster", ""},
		"uninstalled":            {`"labels"`, `"deletionTimestamp": "2026-01-01T00:00:00Z", "labels"`, ""},
	} {
		client, requests := mockAPI(t, `{"items": [`+strings.Replace(node, c.old, c.new, 1)+`]}`)
		err := client.EnsureSecret(t.Context(), "bus-cluster")
		created := false
		for len(requests) > 0 {
			created = strings.HasPrefix(<-requests, "POST /api/v1/namespaces/prod/secrets ") || created
		}
		if !rejects(err, c.rejection) || created != (c.rejection == "") {
			t.Errorf("%s: created %v, error %v", name, created, err)
		}
	}
}
