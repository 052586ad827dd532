package clustertest

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
)

const scramOperator = "cluster.scram.users=SCRAM-SHA-512=[name=operator,password=secret]"

func TestSessionIsSharedOverMutualTLS(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const protocols = "listener.security.protocol.map=CONTROLLER:SSL,SSL:SSL"
		first, _ := startAPI(t, append(withTLS(t), protocols, "node.id=1", scramOperator)...)
		second, _ := startAPI(t, append(withTLS(t), protocols, "node.id=2", "process.roles=broker", "controller.quorum.bootstrap.servers="+clusterAddr(t, first))...)
		form := url.Values{"user": {"operator"}, "password": {"secret"}}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+first.AdminAddr()+"/login", strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		response, err := bubble.Transport(t).RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		cookie, _, _ := strings.Cut(response.Header.Get("Set-Cookie"), ";")
		u := apiUser{t: t, address: second.AdminAddr()}
		u.expect("GET /v1/topics", "", http.StatusUnauthorized, "")
		u.header = http.Header{"Cookie": {cookie}}
		u.must("GET /v1/topics", "")
	})
}

func TestControllerRejectsInterBrokerUsersOverHTTP(t *testing.T) {
	t.Parallel()
	const two = "listeners=SECURE://127.0.0.1:0,OPEN://127.0.0.1:0"
	for name, c := range map[string]struct {
		controller []string
		broker     []string
		status     int
	}{
		"SASL between brokers": {nil, []string{two}, http.StatusUnauthorized},
		"one listener":         {nil, []string{"listeners=SECURE://127.0.0.1:0"}, http.StatusOK},
		"SASL for clients":     {[]string{"inter.broker.listener.name=OPEN"}, []string{two, "inter.broker.listener.name=OPEN"}, http.StatusOK},
		"own mechanisms":       {[]string{"listener.name.admin.sasl.enabled.mechanisms=SCRAM-SHA-512"}, []string{two}, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				n := startNode(t, diskWith(t, oldSecret), append(c.controller, "node.id=100", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0",
					"admin.listener=127.0.0.1:0", withSecret, scramOperator)...)
				startNode(t, diskWith(t, oldSecret), append(c.broker, "node.id=1", "process.roles=broker", withSecret, "sasl.enabled.mechanisms=SCRAM-SHA-512",
					"listener.security.protocol.map=SECURE:SASL_PLAINTEXT,OPEN:PLAINTEXT", "controller.quorum.bootstrap.servers="+clusterAddr(t, n))...)
				await(t, "an active broker", []*Node{n}, func(img *controller.Image) bool {
					b, ok := img.Broker(1)
					return ok && b.Active()
				})
				apiUser{t: t, address: n.AdminAddr(), user: "operator", password: "secret"}.expect("GET /v1/topics", "", c.status, "")
			})
		})
	}
}
