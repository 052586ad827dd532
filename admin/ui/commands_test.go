package ui

import (
	"testing"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

func TestCurlCommandHasNoEmptySelector(t *testing.T) {
	got := shell{url: "http://127.0.0.1:8080"}.curlJSON("PATCH", "/v1/quotas", &v1.AlterQuotasRequest{User: "alice", DryRun: true}, "dryRun")
	if want := `curl -X PATCH 127.0.0.1:8080/v1/quotas --json '{"user":"alice"}'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
