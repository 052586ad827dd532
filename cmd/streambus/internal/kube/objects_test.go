package kube

import (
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
		requests <- r.Method + " " + r.URL.Path + " " + strings.TrimSpace(string(body))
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

func TestRenameIsRejectedButOtherChartsOfTheReleaseAreIgnored(t *testing.T) {
	wanted := statefulSet(t, 3, `"name": "bus"`, `"name": "bus", "labels": {"helm.sh/chart": "streambus-0.5.0-dev"}`)
	for deployed, rejection := range map[string]string{
		`{"metadata": {"name": "bus", "labels": {"helm.sh/chart": "streambus-0.4.0"}}}`:                                                    "",
		`{"metadata": {"name": "other", "labels": {"helm.sh/chart": "streambus-edge-0.4.0"}}}`:                                             "",
		`{"metadata": {"name": "old", "labels": {"helm.sh/chart": "streambus-0.4.0"}}}`:                                                    "abandon the StatefulSet old",
		`{"metadata": {"name": "bus", "labels": {"helm.sh/chart": "streambus-0.4.0"}}, "spec": {"selector": {"matchLabels": {"a": "b"}}}}`: "nameOverride",
	} {
		client, _ := mockAPI(t, `{"items": [`+deployed+`]}`)
		if err := client.CheckNames(t.Context(), []*StatefulSet{wanted}); !rejects(err, rejection) {
			t.Errorf("%s: error %v, want %q", deployed, err, rejection)
		}
	}
}
