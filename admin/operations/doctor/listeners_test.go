package doctor

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

// Seen from inside a cluster, a listener's security requirements are not a problem. A fault that locks out all clients is.
func TestListenersAreCheckedWithTheirOwnSecurityProtocol(t *testing.T) {
	ca, cert := authority(t, "ours", "127.0.0.1")
	_, elsewhere := authority(t, "ours", "kafka.test")
	plain := cluster(t).ListenAddrs()[0]
	for name, c := range map[string]struct {
		at, protocol string
		severity     Severity // the worst one
		words        string
	}{
		"plaintext":                 {plain, "PLAINTEXT", OK, "connected to"},
		"a private authority":       {cluster(t, kfake.TLS(server(t, cert))).ListenAddrs()[0], "SSL", OK, "the broker's certificate is valid until"},
		"certificates of clients":   {cluster(t, kfake.TLS(trusting(t, server(t, cert), ca))).ListenAddrs()[0], "SSL", OK, "requires a client certificate\nthe broker's certificate is valid until"},
		"a login":                   {listen(t, requireSASL), "SASL_PLAINTEXT", OK, "connected to"},
		"a certificate of another":  {cluster(t, kfake.TLS(server(t, elsewhere))).ListenAddrs()[0], "SSL", Problem, "the broker's certificate is for kafka.test"},
		"another listener's port":   {plain, "SSL", Problem, "registered as SSL, but the server uses plaintext"},
		"nothing":                   {dead(t), "PLAINTEXT", Problem, "refused"},
		"a broker that is away":     {"away", "PLAINTEXT", Warning, "fenced"},
		"all interfaces of nowhere": {"0.0.0.0:1", "PLAINTEXT", Problem, "wildcard address"},
	} {
		t.Run(name, func(t *testing.T) {
			host, port := split(c.at)
			checked, err := CheckListeners(t.Context(), world{}.options(), "", []Listener{{Name: "OURS", Protocol: c.protocol, Host: host, Port: int32(port), Fenced: c.at == "away"}})
			if err != nil || len(checked) != 1 {
				t.Fatal(checked, err)
			}
			worst, output := OK, ""
			for _, f := range checked[0].Findings {
				output += f.What + "\n"
				if f.Severity != OK {
					worst = f.Severity
				}
			}
			if worst != c.severity || !strings.Contains(output, c.words) {
				t.Errorf("%s: %s", worst, output)
			}
		})
	}
}
