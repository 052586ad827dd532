package clustertest

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

const jsonRecords = "application/vnd.kafka.json.v2+json"

func startRESTProxy(t *testing.T, settings ...string) (*Node, apiUser) {
	t.Helper()
	n := startNode(t, env.NewMem(), append([]string{"admin.listener=127.0.0.1:0", "rest.listener=127.0.0.1:0"}, settings...)...)
	return n, apiUser{t: t, address: n.RESTProxy.Addr().String(), header: http.Header{"Content-Type": {jsonRecords}, "Accept": {jsonRecords}}}
}

// receive polls a consumer until it returns records, because it must join its group first.
func (u apiUser) receive(instance string) string {
	u.t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		if response := u.must("GET "+instance+"/records?timeout=1000", ""); response != "[]" {
			return response
		}
	}
	u.t.Fatalf("%s gets no records", instance)
	return ""
}

func TestRESTProxyProducesAndConsumes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startRESTProxy(t)
		const first, second = `[{"topic":"jsontest","key":"k","value":{"foo":"bar"},"partition":0,"offset":0}`, `{"topic":"jsontest","key":null,"value":[1,2],"partition":0,"offset":1}]`
		if got := u.must("POST /topics/jsontest", `{"records":[{"key":"k","value":{"foo": "bar"}},{"value":[1, 2]}]}`); got != `{"key_schema_id":null,"offsets":[{"partition":0,"offset":0,"error_code":null,"error":null},{"partition":0,"offset":1,"error_code":null,"error":null}],"value_schema_id":null}` {
			t.Errorf("produced: %s", got)
		}
		created := u.must("POST /consumers/readers", `{"name":"one","format":"json","auto.offset.reset":"earliest","auto.commit.enable":"false"}`)
		var instance struct {
			ID   string `json:"instance_id"`
			Base string `json:"base_uri"`
		}
		if err := json.Unmarshal([]byte(created), &instance); err != nil || instance.ID != "one" || instance.Base != "http://"+u.address+"/consumers/readers/instances/one" {
			t.Fatalf("%v: %s", err, created)
		}
		const one = "/consumers/readers/instances/one"
		u.expect("GET "+one+"/records", "", 409, `"error_code":40903`)
		u.expect("POST "+one+"/subscription", `{"topics":["jsontest"]}`, 204, "")
		if got := u.receive(one); got != first+","+second {
			t.Errorf("consumed: %s", got)
		}
		u.expect("GET "+one+"/subscription", "", 200, `{"topics":["jsontest"]}`)
		u.expect("GET "+one+"/assignments", "", 200, `{"partitions":[{"topic":"jsontest","partition":0}]}`)
		u.expect("POST "+one+"/offsets", `{"offsets":[]}`, 200, "[]")                                              // commits nothing
		u.expect("GET "+one+"/offsets", `{"partitions":[{"topic":"jsontest","partition":0}]}`, 200, `"offset":0`)  // the first position
		u.expect("POST "+one+"/offsets", `{"offsets":[{"topic":"jsontest","partition":0,"offset":0}]}`, 200, "[]") // the record that was processed
		u.expect("GET "+one+"/offsets", `{"partitions":[{"topic":"jsontest","partition":0}]}`, 200, `"offset":1`)
		u.expect("POST "+one+"/positions/beginning", `{"partitions":[{"topic":"jsontest","partition":0}]}`, 204, "")
		if got := u.receive(one); got != first+","+second {
			t.Errorf("after seeking: %s", got)
		}
		u.expect("POST "+one+"/assignments", `{"partitions":[{"topic":"jsontest","partition":0}]}`, 409, `"error_code":40903`)
		u.expect("DELETE "+one, "", 204, "")
		u.expect("DELETE "+one, "", 404, `{"error_code":40403,"message":"Consumer instance not found."}`)

		const two = "/consumers/readers/instances/two"
		u.must("POST /consumers/readers", `{"name":"two","format":"json"}`)
		u.expect("POST /consumers/readers", `{"name":"two"}`, 409, `"error_code":40902`)
		u.expect("POST "+two+"/assignments", `{"partitions":[{"topic":"jsontest","partition":0}]}`, 204, "")
		if got := u.receive(two); got != "["+second { // where the group has committed
			t.Errorf("the next consumer: %s", got)
		}
		u.expect("POST "+two+"/positions", `{"offsets":[{"topic":"jsontest","partition":0,"offset":0}]}`, 204, "")
		if got := u.receive(two); !strings.HasPrefix(got, first) {
			t.Errorf("after seeking to an offset: %s", got)
		}
		u.expect("DELETE "+two, "", 204, "") // which commits by itself
		u.must("POST /consumers/readers", `{"name":"three"}`)
		u.expect("GET /consumers/readers/instances/three/offsets", `{"partitions":[{"topic":"jsontest","partition":0}]}`, 200, `"offset":2`)
		u.expect("GET /consumers/readers/instances/three/records", "", 406, `"error_code":40601`) // it is binary

		u.expect("GET /topics", "", 200, `["jsontest"]`)
		u.expect("GET /topics/jsontest", "", 200, `"partitions":[{"partition":0,"leader":1,"replicas":[{"broker":1,"leader":true,"in_sync":true}]}]`)
		u.expect("GET /topics/jsontest/partitions/0/offsets", "", 200, `{"beginning_offset":0,"end_offset":2}`)
		u.expect("GET /topics/jsontest/partitions/7", "", 404, `"error_code":40402`)
		u.expect("GET /topics/nope", "", 404, `{"error_code":40401,"message":"Topic not found."}`)
		u.expect("POST /topics/jsontest", `{"records":`, 400, "malformed JSON")
		u.expect("POST /topics/jsontest", `{"records":[]}`, 422, "between 1 and")
		u.expect("POST /topics/jsontest/partitions/9", `{"records":[{"value":1}]}`, 200, `"partition":null,"offset":null,"error_code":500`)
		u.expect("PUT /topics/jsontest", "", 405, `"error_code":405`)
		u.header.Set("Content-Type", "application/vnd.kafka.avro.v2+json")
		u.expect("POST /topics/jsontest", `{"records":[{"value":1}]}`, 415, "without a schema registry")
		u.header.Set("Content-Type", "application/vnd.kafka.binary.v2+json")
		u.expect("POST /topics/jsontest", `{"records":[{"key":"/w==","value":"S2Fma2E="}]}`, 200, `"offset":2`)
		u.expect("POST /topics/jsontest", `{"records":[{"value":"?"}]}`, 400, "not base64")
	})
}

func TestRESTProxyConsumersBelongToTheirUser(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startRESTProxy(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
		u.expect("GET /topics", "", 401, `"error_code":40101`)
		admin, bob := u, u
		admin.user, admin.password, bob.user, bob.password = "admin", "admin-secret", "bob", "bob-secret"
		admin.must("POST /topics/orders", `{"records":[{"value":1}]}`)
		bob.expect("POST /topics/orders", `{"records":[{"value":1}]}`, 403, `"error_code":40301`)
		bob.expect("GET /topics/orders", "", 403, `"error_code":40301`)
		admin.must("POST /consumers/g", `{"name":"one","format":"json"}`)
		bob.expect("DELETE /consumers/g/instances/one", "", 404, `"error_code":40403`)
		bob.must("POST /consumers/g", `{"name":"one","format":"json","auto.offset.reset":"earliest"}`)
		bob.expect("POST /consumers/g/instances/one/assignments", `{"partitions":[{"topic":"orders","partition":0}]}`, 403, `"error_code":40301`)
	})
}
