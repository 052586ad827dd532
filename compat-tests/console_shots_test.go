package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestConsoleScreenshots is `make shots`. It visits every page of a three-node cluster with realistic names and traffic, healthy and
// with a node down. No table may be clipped on a desktop, and the footer commands of the healthy cluster must succeed.
func TestConsoleScreenshots(t *testing.T) {
	if os.Getenv("SHOTS") == "" {
		t.Skip("run make shots")
	}
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	c := newCluster(t, nil, "--set", "backup.enable=true", "--set", "backup.omit.credentials=true", "--set", "remote.log.storage.system.enable=true", "--set", "remote.log.storage.url=file://"+t.TempDir(),
		"--set", "schema.registry.listener=127.0.0.1:0")
	for _, b := range c.nodes {
		b.flags = append(slices.Clone(b.flags), "--set", "audit.file="+t.TempDir()+"/audit.log")
	}
	c.start()
	b, browser := c.node(1), startBrowser(t)
	const (
		orders = "commerce.checkout.orders.enriched.v2"
		clicks = "analytics.web.clickstream.sessionized.eu-central-1"
		group  = "fraud-detection-realtime-scoring-production-eu-central-1"
	)
	for _, topic := range []string{orders, clicks, "payments", "cdc.postgres.inventory.public.warehouse_stock_movements", group + "-KSTREAM-AGGREGATE-STATE-STORE-0000000007-changelog"} {
		b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":12,"replicationFactor":3,"configs":{"remote.storage.enable":"%t"}}`, topic, topic == clicks))
	}
	startTraffic(t, b, clicks, group)
	if out, err := shellLine(b, "streambus topic create returns --replication-factor 5 -b "+b.addr, ""); err == nil {
		t.Fatalf("the audit log needs a rejected change: %s", out)
	}
	b.call("PATCH", "/v1/quotas", `{"user":"svc-checkout-order-enrichment-production","set":{"producer_byte_rate":1e7}}`)
	schema := orderSchemas["AVRO"]
	browse(t, browser, checkInConsole(b, orders+"-value", "AVRO", schema), activate(confirmButton), shows("Version 1"),
		checkInConsole(b, orders+"-value", "AVRO", strings.TrimSuffix(schema, "]}")+`,{"name":"currency","type":"string","default":"EUR"}]}`), shows("Compatible"))
	auditPage(t, browser, script, "/healthy/schema-check")
	browse(t, browser, activate(confirmButton), shows("Version 2"))
	produceOrders(t, b, orders, 4000)
	b.call("POST", "/v1/topics/"+orders+"/records?partition=0", "\x00\x00\x00\x01\x00 has an unknown schema")
	b.call("POST", "/v1/topics/payments/records?partition=0&key=customer-48213", `{"amount":294.02,"currency":"EUR"}`)

	pages := strings.Fields(strings.NewReplacer("ORDERS", orders, "CLICKS", clicks, "GROUP", group).Replace(`
/topics:new /topics/ORDERS?filter=PAID /topics/ORDERS/schema /topics/payments/records/0/0 /topics/CLICKS/partitions
/topics/CLICKS/clients /topics/CLICKS/groups /topics/CLICKS/configs /topics/payments/replay?into=CLICKS /topics/missing /groups /group?name=GROUP
/schemas /schema?subject=ORDERS-value&compare=1 /schemas:new?subject=ORDERS-value /brokers /brokers/3 /configs /tiered-storage /backups /links
/access /access/users /access/quotas /transactions /transactions/hanging /audit /diagnostics /diagnostics/metrics /diagnostics/listeners
/diagnostics/log /diagnostics/bundle /login /topics?internal=true /`))
	for _, state := range []string{"/healthy", "/node-down"} {
		if state == "/node-down" {
			c.node(3).kill9()
			browse(t, browser, b.consolePage("/groups"), shows("Node 3 is down"))
		}
		for _, path := range pages {
			browse(t, browser, b.consolePage(path))
			auditPage(t, browser, script, state+path)
			var clipped bool
			if browse(t, browser, evaluate(`all(".scroll").some((e) => e.scrollWidth > e.clientWidth)`, &clipped)); clipped {
				t.Errorf("%s%s: a table is clipped", state, path)
			}
			if state != "/healthy" || strings.HasSuffix(path, "PAID") || strings.HasSuffix(path, "bundle") { // these fail by design, or write a file
				continue
			}
			for _, line := range footerCommands(t, browser) {
				if out, err := shellLine(b, line, ""); err != nil {
					t.Errorf("%s: %v: %.500s", line, err, out)
				}
			}
		}
	}
}

// startTraffic produces and consumes at a varying rate until the test ends.
func startTraffic(t *testing.T, b *broker, topic, group string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group),
		kgo.ClientID("fraud-scoring-7d9f8b6c54-x2k4q"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	go func() {
		ticks := time.Tick(time.Second)
		for i := 0; t.Context().Err() == nil; i++ {
			for range 200 + 3*max(i%70, 70-i%70) {
				client.Produce(t.Context(), &kgo.Record{Value: make([]byte, 500)}, nil)
			}
			client.PollFetches(t.Context())
			<-ticks
		}
	}()
}
