package certs

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

func TestAClientNeedsOnlyATrustStore(t *testing.T) {
	trusts := []string{trust}
	for name, c := range map[string]struct {
		host, auth string
		settings   []string
		problem    string
	}{
		"trust":                  {"localhost", "none", trusts, ""},
		"another name":           {"kafka.test", "none", trusts, "not kafka.test"},
		"any name":               {"kafka.test", "none", append([]string{trust}, "ssl.endpoint.identification.algorithm="), ""},
		"the system's trust":     {"localhost", "none", nil, "unknown authority"},
		"a certificate":          {"localhost", "required", []string{keytool, pass, trust}, ""},
		"no file":                {"localhost", "none", []string{"ssl.truststore.location=testdata/none"}, "ssl.truststore.location"},
		"a class for everything": {"localhost", "none", []string{"ssl.engine.factory.class=a.b.C"}, "Java classes"},
	} {
		cfg, _, err := config.Load(config.Sources{Set: c.settings})
		if err != nil {
			t.Fatal(err)
		}
		forHost, err := Client(cfg.Listener("client"), env.System())
		if err == nil {
			server := mustOpen(t, keytool, pass, trust, "ssl.client.auth="+c.auth)
			_, _, err = connect(t, server.Server(), forHost(c.host))
		}
		if (err == nil) != (c.problem == "") || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("%s: got %v, want %q", name, err, c.problem)
		}
	}
}
