package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/admin/telemetry"
	"github.com/streambus/streambus/admin/telemetry/history"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// Each node records metrics of the partitions and groups that it serves. Any node returns those of the whole cluster.
func TestEveryNodeReturnsClusterMetricHistory(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, join := startThree(t, "admin.listener=127.0.0.1:0")
		at := time.Now().Add(-10 * time.Minute).Truncate(time.Minute)
		for id, n := range nodes[1:] { // before there is a topic or a group, the nodes themselves measure nothing of them
			n.Metrics.History().Sample(at, func(add func(history.Key, history.Fold, float64)) {
				value := float64(id + 1)
				add(history.Key{Metric: telemetry.Size, Of: "orders"}, history.Last, 100*value)
				add(history.Key{Metric: telemetry.Size, Of: "secret"}, history.Last, value)
				add(history.Key{Metric: telemetry.LagRecords, Of: "billing"}, history.Max, 10*value)
				add(history.Key{Metric: telemetry.ProduceTime}, history.Max, value/4)
			})
		}
		u := apiUser{t: t, address: nodes[1].AdminAddr()}
		u.must("POST /v1/topics", `{"topic":"orders","replicationFactor":3}`)
		await(t, "the topic and three brokers", nodes[1:], func(img *controller.Image) bool {
			_, ok := img.Topic("orders")
			return ok && img.Active(1) && img.Active(2) && img.Active(3)
		})
		commitAll(t, adminOf(t, nodes[1]), 0, "billing")
		window := fmt.Sprintf("&from=%d&to=%d", at.UnixMilli(), at.Add(history.Step).UnixMilli())
		begin := fmt.Sprintf(`{"begin":"%s","stepSeconds":5,"series":[`, at.UTC().Format(time.RFC3339))
		for _, n := range nodes[1:] {
			u.address = n.AdminAddr()
			for query, want := range map[string]string{
				"metrics=size&topics=orders": `{"metric":"size","topic":"orders","values":[600]}],"errors":[]}`,
				"metrics=size&topics=*":      `{"metric":"size","topic":"orders","values":[600]}],"errors":[]}`, // there is no topic secret
				"topics=orders&groups=*":     `{"metric":"size","topic":"orders","values":[600]},{"metric":"lag.records","group":"billing","values":[30]}],"errors":[]}`,
				"metrics=produce.seconds&byNode=true": `{"metric":"produce.seconds","values":[0.75]},{"metric":"produce.seconds","node":1,"values":[0.25]},` +
					`{"metric":"produce.seconds","node":2,"values":[0.5]},{"metric":"produce.seconds","node":3,"values":[0.75]}],"errors":[]}`,
			} {
				if got := strings.TrimSpace(u.must("GET /v1/history?"+query+window, "")); got != begin+want {
					t.Errorf("node %d, %s:\ngot  %s\nwant %s", n.ID, query, got, begin+want)
				}
			}
		}
		u.expect("GET /v1/history?topics=orders&topics=nope"+window, "", 200, `"errors":[{"name":"UNKNOWN_TOPIC_OR_PARTITION"`)
		u.expect("GET /v1/history?groups=nope", "", 404, "not found or not authorized")
		u.expect("GET /v1/history?metrics=speed", "", 400, "allowed: bytes.in")
		u.expect("GET /v1/history?from=1h&to=2h", "", 400, "shorter than one step")
		u.expect("GET /v1/history?from=soon", "", 400, "from: ")
		u.expect("GET /v1/history?topics=*&groups=*", "", 400, "increase stepSeconds")
		u.expect("GET /v1/history?from=6h&metrics=size", "", 200, `"stepSeconds":60`)

		startNode(t, env.NewMem(), "node.id=4", join)
		await(t, "a fourth broker", nodes[1:], func(img *controller.Image) bool { return img.Active(4) })
		u.expect("GET /v1/history?metrics=size", "", 200, "node 4: unreachable")
	})
}

// A user who may not describe a topic or a group does not see its metrics either.
func TestMetricHistoryRespectsTopicAndGroupACLs(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"cluster.scram.users=SCRAM-SHA-512=[name=admin,password=admin-secret]\nSCRAM-SHA-256=[name=bob,password=bob-secret]")
		at := time.Now().Add(-10 * time.Minute).Truncate(time.Minute)
		n.Metrics.History().Sample(at, func(add func(history.Key, history.Fold, float64)) {
			for _, topic := range []string{"orders", "salaries"} {
				add(history.Key{Metric: telemetry.Size, Of: topic}, history.Last, 1)
			}
		})
		u.user, u.password = "admin", "admin-secret"
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.must("POST /v1/topics", `{"topic":"salaries"}`)
		u.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["describe"]}`)
		window := fmt.Sprintf("&from=%d&to=%d", at.UnixMilli(), at.Add(history.Step).UnixMilli())
		if all := u.must("GET /v1/history?topics=*"+window, ""); !strings.Contains(all, "salaries") {
			t.Errorf("the administrator sees %s", all)
		}
		u.user, u.password = "bob", "bob-secret"
		if some := u.must("GET /v1/history?topics=*"+window, ""); !strings.Contains(some, "orders") || strings.Contains(some, "salaries") {
			t.Errorf("bob sees %s", some)
		}
		u.expect("GET /v1/history?topics=salaries"+window, "", 403, "TOPIC_AUTHORIZATION_FAILED")
		u.expect("GET /v1/history?x=1", "", 400, "")
		u.expect("GET /v1/history", "", 403, "CLUSTER_AUTHORIZATION_FAILED")
	})
}
