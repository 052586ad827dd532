package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
)

func TestDefaultRegistryIsReportedAsOff(t *testing.T) {
	closed := httptest.NewServer(http.NotFoundHandler())
	closed.Close()
	for _, explicit := range []string{"", closed.URL} {
		t.Setenv("STREAMBUS_REGISTRY", explicit)
		c := &cobra.Command{}
		registry, err := addRegistryFlags(c).connect(c, operations.Target{Bootstrap: []string{unusedAddress}})
		if err != nil {
			t.Fatal(err)
		}
		registry.URLs = []string{closed.URL} // something may listen on the default port
		err = registry.Get(t.Context(), "/subjects", new([]string))
		if err == nil || strings.Contains(err.Error(), "schema.registry.listener") != (explicit == "") {
			t.Errorf("with the URL %q: %v", explicit, err)
		}
	}
}
