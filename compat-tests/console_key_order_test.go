package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A user orders a group in the console, and finds the keys that its member blocks, whatever bytes they have.
func TestConsoleShowsBlockedKeys(t *testing.T) {
	notKafka(t)
	needTool(t, "chromium")
	script := axe(t)
	b, browser := startBroker(t), startBrowser(t)
	b.call("POST", "/v1/topics", `{"topic":"jobs","partitions":1}`)
	b.call("PATCH", "/v1/configs/group/workers", `{"set":{"share.auto.offset.reset":"earliest","share.partition.max.record.locks":"100"}}`)
	browse(t, browser, b.consolePage("/configs?kind=group&name=workers"), activate("details.folded summary"),
		chromedp.SendKeys("input[name=key]", "share.ordering.mode"), chromedp.SendKeys("input[name=value]", "key\r"),
		activate(confirmButton))
	eventually(t, "the config is set", func() bool {
		return strings.Contains(b.call("GET", "/v1/configs/group/workers", ""), "share.ordering.mode")
	})

	var records []*kgo.Record
	for i, key := range []string{fmt.Sprintf(markup, 1), "\xff\x00\xfe", "line\nbreak\x1b[2J", strings.Repeat("long", 2000)} {
		for range 2 + i {
			records = append(records, &kgo.Record{Key: []byte(key)})
		}
	}
	for range 1100 {
		records = append(records, &kgo.Record{Key: []byte("customer-48213")})
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic("jobs"))
	noError(t, err)
	t.Cleanup(producer.Close)
	noError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	join := func(id string) *kgo.Client {
		member, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.ClientID(id))
		noError(t, err)
		t.Cleanup(member.Close)
		return member
	}
	join("worker-1").PollFetches(t.Context()) // and never acknowledges
	join("worker-2")                          // its fetches fill the look-ahead

	browse(t, browser, b.consolePage("/group?name=workers"), shows("Blocked keys"), shows("customer-48213\t985\tjobs\t0:14\t"), shows("Locked"),
		shows("onerror=window.ran"), shows("The look-ahead is full in jobs:0"), shows("the look-ahead is full in 1 partition"))
	auditPage(t, browser, script, "/group-ordered")
	var clipped bool
	if browse(t, browser, evaluate(`all(".scroll").some((e) => e.scrollWidth > e.clientWidth)`, &clipped)); clipped {
		t.Error("a table is clipped on a desktop")
	}
	out, err := shellLine(b, "streambus group describe workers -b "+b.addr, "")
	if err != nil || strings.Contains(out, "\x1b") || !strings.Contains(out, "base64:/wD+") || !strings.Contains(out, "worker-") {
		t.Errorf("%v: %s", err, out)
	}
}
