package clustertest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// proxyConsumer is a consumer instance of the group g in the json format. It reads the topic t.
type proxyConsumer struct {
	apiUser
	path string
}

type proxyRecord struct {
	Partition int32
	Offset    int64
}

const (
	fromEarliest = `,"auto.offset.reset":"earliest"`
	manualCommit = `,"auto.commit.enable":"false"`
)

// startProxyTopic starts a node with the topic t, and returns clients of its proxy and its admin API.
func startProxyTopic(t *testing.T, partitions int) (n *Node, proxy, admin apiUser) {
	n, proxy = startRESTProxy(t, "group.initial.rebalance.delay.ms=0")
	admin = apiUser{t: t, address: n.AdminAddr()}
	admin.must("POST /v1/topics", fmt.Sprintf(`{"topic":"t","partitions":%d}`, partitions))
	return n, proxy, admin
}

func (u apiUser) produceTo(partition, count int) {
	u.t.Helper()
	records := strings.Repeat(`,{"value":1}`, count)[1:]
	if got := u.must(fmt.Sprint("POST /topics/t/partitions/", partition), `{"records":[`+records+`]}`); strings.Contains(got, `"offset":null`) {
		u.t.Fatalf("produced: %s", got)
	}
}

func (u apiUser) instance(name, settings string) proxyConsumer {
	u.t.Helper()
	u.must("POST /consumers/g", fmt.Sprintf(`{"name":%q,"format":"json"%s}`, name, settings))
	return proxyConsumer{u, "/consumers/g/instances/" + name}
}

func (u apiUser) subscriber(name, settings string) proxyConsumer {
	u.t.Helper()
	c := u.instance(name, settings)
	c.post("/subscription", `{"topics":["t"]}`, 204, "")
	return c
}

// eachMode runs a test with a subscribed and with an assigned consumer of a topic with one partition.
func eachMode(t *testing.T, test func(t *testing.T, u, admin apiUser, start func(settings string) proxyConsumer)) {
	for endpoint, body := range map[string]string{"subscription": `{"topics":["t"]}`, "assignments": `{"partitions":[{"topic":"t","partition":0}]}`} {
		t.Run(endpoint, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, u, admin := startProxyTopic(t, 1)
				test(t, u, admin, func(settings string) proxyConsumer {
					c := u.instance("a", settings)
					c.post("/"+endpoint, body, 204, "")
					return c
				})
			})
		})
	}
}

func (c proxyConsumer) post(endpoint, body string, status int, text string) {
	c.t.Helper()
	c.expect("POST "+c.path+endpoint, body, status, text)
}

func (c proxyConsumer) delete() {
	c.t.Helper()
	c.expect("DELETE "+c.path, "", 204, "")
}

func (c proxyConsumer) get(endpoint, body string, v any) {
	c.t.Helper()
	if err := json.Unmarshal([]byte(c.must("GET "+c.path+endpoint, body)), v); err != nil {
		c.t.Fatal(err)
	}
}

func (c proxyConsumer) poll(query string) (records []proxyRecord) {
	c.t.Helper()
	c.get("/records?"+query, "", &records)
	return records
}

// drain polls for ten seconds, in turn with other members, and returns the records of c.
func (c proxyConsumer) drain(others ...proxyConsumer) (records []proxyRecord) {
	c.t.Helper()
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
		records = append(records, c.poll("timeout=500")...)
		for _, other := range others {
			other.poll("timeout=500")
		}
	}
	return records
}

func (c proxyConsumer) expectOffsets(want ...int64) {
	c.t.Helper()
	var got []int64
	for _, r := range c.drain() {
		got = append(got, r.Offset)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("consumed the offsets %v, want %v", got, want)
	}
}

// expectError polls until a response is not empty, which must be an error with all texts.
func (c proxyConsumer) expectError(texts ...string) {
	c.t.Helper()
	status, response := 200, "[]"
	for end := time.Now().Add(time.Minute); response == "[]" && time.Now().Before(end); {
		status, response = c.call("GET "+c.path+"/records", "")
	}
	for _, text := range texts {
		if status != http.StatusInternalServerError || !strings.Contains(response, text) {
			c.t.Fatalf("got %d %s, want an error with %s", status, response, text)
		}
	}
}

func (c proxyConsumer) partitions() (list []int) {
	c.t.Helper()
	var body struct{ Partitions []proxyRecord }
	c.get("/assignments", "", &body)
	for _, p := range body.Partitions {
		list = append(list, int(p.Partition))
	}
	return list
}

// expectCommitted checks the group's offset, which is -1 if there is none.
func (u apiUser) expectCommitted(partition int, want int64) {
	u.t.Helper()
	time.Sleep(time.Second) // automatic commits are asynchronous
	c := u.instance("observer", "")
	defer c.delete()
	var body struct{ Offsets []proxyRecord }
	c.get("/offsets", fmt.Sprintf(`{"partitions":[{"topic":"t","partition":%d}]}`, partition), &body)
	if got := append(body.Offsets, proxyRecord{Offset: -1})[0].Offset; got != want {
		u.t.Fatalf("the committed offset of partition %d is %d, want %d", partition, got, want)
	}
}

func offsetList(field string, partition int, offset int64) string {
	return fmt.Sprintf(`{%q:[{"topic":"t","partition":%d,"offset":%d}]}`, field, partition, offset)
}

func TestRESTProxyStoresFirstPositions(t *testing.T) {
	for _, settings := range []string{"", manualCommit} {
		eachMode(t, func(_ *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
			u.produceTo(0, 2)
			c := start(settings)
			c.expectOffsets()
			c.delete()
			u.produceTo(0, 2)
			start(settings).expectOffsets(2, 3)
		})
	}
}

func TestRESTProxyCommitsOnlyConfirmedRecords(t *testing.T) {
	eachMode(t, func(_ *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
		u.produceTo(0, 5)
		c := start(fromEarliest)
		c.poll("timeout=20000&max_bytes=2")
		c.poll("max_bytes=2")
		time.Sleep(6 * time.Minute) // the client has crashed
		c.expect("GET "+c.path+"/records", "", 404, "40403")
		u.expectCommitted(0, 2)

		c = start("")
		c.poll("timeout=20000&max_bytes=2")
		c.delete()
		u.expectCommitted(0, 4)

		c = start(manualCommit)
		c.expectOffsets(4)
		c.delete()
		u.expectCommitted(0, 4)

		c = start(manualCommit)
		c.poll("timeout=20000")
		c.post("/offsets?async=true", "", 200, "[]")
		u.expectCommitted(0, 5)
	})
}

func TestRESTProxyRedeliversAfterCancelledPoll(t *testing.T) {
	eachMode(t, func(t *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
		u.produceTo(0, 3)
		c := start(fromEarliest + `,"fetch.min.bytes":"1000"`)
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+u.address+c.path+"/records?timeout=30000", http.NoBody)
		if resp, err := bubble.HTTPClient(t).Do(req); err == nil {
			resp.Body.Close()
			t.Fatal("the poll did not wait for fetch.min.bytes")
		}
		c.post("/offsets", "", 200, "[]")
		u.expectCommitted(0, 0)
		c.expectOffsets(0, 1, 2)
	})
}

func TestRESTProxyRedeliversAfterInterruptedResponse(t *testing.T) {
	eachMode(t, func(t *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
		for range 8 { // more than the buffers of a connection hold
			u.must("POST /topics/t", `{"records":[{"value":"`+strings.Repeat("x", 900_000)+`"}]}`)
		}
		c := start(fromEarliest + `,"fetch.min.bytes":7000000`)
		resp := c.open("GET "+c.path+"/records?timeout=30000", http.NoBody)
		if _, err := io.ReadFull(resp.Body, make([]byte, 100)); err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		c.expectOffsets(0, 1, 2, 3, 4, 5, 6, 7)
	})
}

func TestRESTProxyRebalanceKeepsOffsets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 2)
		u.produceTo(0, 10)
		u.produceTo(1, 10)
		a := u.subscriber("a", fromEarliest+`,"fetch.min.bytes":20`)
		if got := a.poll("timeout=20000"); len(got) != 20 {
			t.Fatalf("got %d records", len(got))
		}
		b := u.subscriber("b", fromEarliest)
		for range 3 { // a is still processing its records
			if got := b.drain(); len(got) > 0 || len(b.partitions()) > 0 {
				t.Fatalf("b got %v of %v before a polled again", got, b.partitions())
			}
		}
		if got := append(b.drain(a), b.drain(a)...); len(got) > 0 || len(a.partitions()) != 1 || len(b.partitions()) != 1 {
			t.Fatalf("a has %v, and b has %v with the records %v", a.partitions(), b.partitions(), got)
		}
		moved := b.partitions()[0]
		u.produceTo(moved, 90)
		b.drain()
		a.drain()
		a.post("/offsets", "", 200, "[]")
		a.post("/offsets", offsetList("offsets", moved, 9), 409, "40903")
		a.post("/positions", offsetList("offsets", moved, 0), 409, "40903")
		u.expectCommitted(moved, 100)
		b.delete()
		a.expectOffsets()
	})
}

func TestRESTProxyReplacesStalledMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 2)
		u.produceTo(0, 1)
		u.produceTo(1, 1)
		a := u.subscriber("a", fromEarliest+`,"fetch.min.bytes":2`)
		a.poll("timeout=20000")
		b := u.subscriber("b", fromEarliest)
		got := 0
		for end := time.Now().Add(90 * time.Second); got < 2 && time.Now().Before(end); {
			a.partitions() // keeps the instance, but confirms nothing
			got += len(b.poll("timeout=10000"))
		}
		if got != 2 {
			t.Fatalf("b got %d of the 2 unconfirmed records", got)
		}
		a.post("/offsets", offsetList("offsets", 0, 0), 409, "40903")
		a.post("/offsets", "", 409, "was lost after the last poll")
		for end := time.Now().Add(time.Minute); len(a.partitions()) == 0 && time.Now().Before(end); {
			a.poll("timeout=1000")
			b.poll("timeout=1000")
		}
		if len(a.partitions()) != 1 {
			t.Error("the member has not returned to the group")
		}
	})
}

// The default assignors of the Java consumer are range and cooperative-sticky.
func TestRESTProxySharesGroupWithOtherClients(t *testing.T) {
	for _, balancers := range [][]kgo.GroupBalancer{{kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()}, {kgo.RangeBalancer()}, {kgo.CooperativeStickyBalancer()}} {
		bubble.Test(t, func(t *testing.T) {
			n, u, _ := startProxyTopic(t, 2)
			a := u.subscriber("a", "")
			a.drain()
			other := client(t, n, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.Balancers(balancers...))
			a.drain()
			a.drain()
			u.produceTo(0, 1)
			u.produceTo(1, 1)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			theirs, ours := other.PollFetches(ctx).Records(), a.drain()
			if len(theirs) != 1 || len(ours) != 1 || theirs[0].Partition == ours[0].Partition {
				t.Errorf("with %s, the other client got %d records, and the proxy %v", balancers[0].ProtocolName(), len(theirs), ours)
			}
		})
	}
}

// When the last member that supports only cooperative-sticky leaves, the group changes to range, which ignores the current owners.
func TestRESTProxyHandsOverBeforeAssignorChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u, _ := startProxyTopic(t, 6)
		other := client(t, n, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
		a, b := u.subscriber("a", ""), u.subscriber("b", "")
		a.drain(b)
		a.drain(b)
		owned := a.partitions()
		if len(owned) != 2 || len(b.partitions()) != 2 {
			t.Fatalf("a has %v, and b has %v", owned, b.partitions())
		}
		u.produceTo(owned[0], 1)
		a.poll("timeout=5000")
		other.Close()
		if b.drain(); len(b.partitions()) > 2 {
			t.Fatalf("b got %v while a was processing a record", b.partitions())
		}
		if got := b.drain(a); len(got) > 0 || len(b.partitions()) != 3 {
			t.Fatalf("b has %v with the records %v", b.partitions(), got)
		}
	})
}

func TestRESTProxyRebalanceKeepsSeek(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 1)
		u.produceTo(0, 2)
		a := u.subscriber("a", "")
		a.expectOffsets()
		a.post("/positions", offsetList("offsets", 0, 1), 204, "")
		b := u.subscriber("b", "")
		b.expectOffsets()
		if got := append(a.drain(), b.drain()...); !slices.Equal(got, []proxyRecord{{0, 1}}) {
			t.Errorf("after the seek: %v", got)
		}
	})
}

// With manual commits, the next poll gives up the uncommitted records, as the Java consumer's does.
func TestRESTProxyRebalanceWaitsForManualCommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 1)
		u.produceTo(0, 3)
		a := u.subscriber("a", fromEarliest+manualCommit)
		a.poll("timeout=20000")
		b := u.subscriber("b", manualCommit)
		b.expectOffsets()
		a.post("/offsets", offsetList("offsets", 0, 1), 200, "[]")
		if got := append(a.drain(), b.drain()...); !slices.Equal(got, []proxyRecord{{0, 2}}) {
			t.Errorf("after the rebalance: %v", got)
		}
	})
}

func TestRESTProxySubscribesToPattern(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 2)
		u.produceTo(1, 1)
		u.must("POST /topics/tt", `{"records":[{"value":1}]}`)
		c := u.instance("a", fromEarliest)
		c.post("/subscription", `{"topic_pattern":"s|t"}`, 204, "")
		c.expectOffsets(0)
		c.expect("GET "+c.path+"/subscription", "", 200, `{"topics":["t"]}`)
	})
}

func TestRESTProxySeeksTakeEffect(t *testing.T) {
	eachMode(t, func(_ *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
		u.must("POST /topics/t", `{"records":[{"timestamp":1000},{"timestamp":2000},{"timestamp":3000}]}`)
		c := start("")
		c.expectOffsets()
		c.post("/positions/beginning", `{"partitions":[{"topic":"t","partition":0}]}`, 204, "")
		c.expectOffsets(0, 1, 2)
		c.post("/positions", offsetList("offsets", 0, 1), 204, "")
		c.post("/offsets", "", 200, "[]")
		u.expectCommitted(0, 1)
		c.expectOffsets(1, 2)
		c.post("/positions", `{"timestamps":[{"topic":"t","partition":0,"timestamp":"1970-01-01T00:00:02.500Z"}]}`, 204, "")
		c.expectOffsets(2)
		c.post("/positions", `{"timestamps":[{"topic":"t","partition":0,"timestamp":2}]}`, 204, "")
		c.expectOffsets(1, 2)
		c.post("/positions/beginning", `{"partitions":[]}`, 204, "")
		c.poll("timeout=5000&max_bytes=1")
		c.post("/positions/end", `{"partitions":[]}`, 204, "")
		c.post("/offsets", "", 200, "[]")
		u.expectCommitted(0, 3)
		c.post("/positions/beginning", `{"partitions":[{"topic":"t","partition":0},{"topic":"t","partition":7}]}`, 409, "t-7")
		c.post("/positions", offsetList("offsets", 0, -1), 422, "negative")
		c.post("/positions", `{"offsets":[{"topic":"t","partition":0}]}`, 422, "offset is required")
		c.expectOffsets()
	})
}

func TestRESTProxyCommitForms(t *testing.T) {
	eachMode(t, func(_ *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
		u.produceTo(0, 5)
		c := start(fromEarliest + manualCommit)
		c.drain()
		c.post("/offsets", `{"offsets":[{"topic":"t","partition":"0","offset":"3","metadata":"batch 7"}]}`, 200, "[]")
		c.expect("GET "+c.path+"/offsets", `{"partitions":[{"topic":"t","partition":0}]}`, 200, `"offset":4,"metadata":"batch 7"`)
		c.post("/offsets", offsetList("partitions", 0, 2), 200, "[]")
		c.post("/offsets", `{"offsets":[]}`, 200, "[]")
		c.post("/offsets", `{"partitions":[]}`, 200, "[]")
		c.post("/offsets", `{"offset":[]}`, 422, "Unrecognized field: offset")
		c.post("/offsets", `{"partitions":[{"topic":"t","partition":0}]}`, 422, "offset is required")
		c.post("/offsets", `{"partitions":[],"offsets":[]}`, 422, "mutually exclusive")
		c.expectOffsets() // a commit does not seek
		c.delete()
		u.expectCommitted(0, 2)

		c = start(`,"enable.auto.commit":false`) // a client of Strimzi's bridge
		c.expectOffsets(2, 3, 4)
		c.post("/offsets", offsetList("offsets", 0, 3), 200, "[]")
		u.expectCommitted(0, 3)
		u.must("POST /topics/t", `{"records":[{"timestamp":7,"headers":[{"key":"h","value":"YQ=="}]}]}`)
		c.expect("GET "+c.path+"/records", "", 200, `"offset":5,"timestamp":7,"headers":[{"key":"h","value":"YQ=="}]`)
	})
}

func TestRESTProxyValidatesConsumerRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 1)
		for body, want := range map[string]string{
			`{"max.poll.records":1}`:                                   "Unrecognized field: max.poll.records",
			`{"isolation.level":"serializable"}`:                       "isolation.level",
			`{"auto.offset.reset":"none"}`:                             "auto.offset.reset",
			`{"format":"text"}`:                                        "text",
			`{"fetch.min.bytes":-2}`:                                   "fetch.min.bytes",
			`{"auto.commit.enable":"true","enable.auto.commit":false}`: "differ",
		} {
			u.expect("POST /consumers/g", body, 422, want)
		}
		c := u.subscriber("a", `,"consumer.request.timeout.ms":"3000","isolation.level":"read_committed"`)
		before := time.Now()
		if c.poll(""); time.Since(before) != 3*time.Second {
			t.Errorf("the poll took %v", time.Since(before))
		}
		c.expect("GET "+c.path+"/records?timeout=1s", "", 400, "timeout")
		c.expect("GET "+c.path+"/records?count=1", "", 400, "count")
		c.post("/subscription", `{"topics":[]}`, 204, "")
		c.expect("GET "+c.path+"/records", "", 409, "40903")
	})
}

// As with the Java consumer, a client that repeats or extends its subscription keeps its positions.
func TestRESTProxyRepeatedSubscriptionKeepsPositions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 1)
		u.produceTo(0, 2)
		c := u.subscriber("a", fromEarliest+manualCommit)
		c.expectOffsets(0, 1)
		c.post("/subscription", `{"topics":["t"]}`, 204, "")
		c.expectOffsets()
	})
}

func TestRESTProxyReportsUnreadableRecordAlone(t *testing.T) {
	eachMode(t, func(t *testing.T, u, _ apiUser, start func(string) proxyConsumer) {
		// 1, "Köln" in Latin-1, {, and 1
		u.withFormat("binary").must("POST /topics/t", `{"records":[{"value":"MQ=="},{"value":"Ikv2bG4i"},{"key":"ew=="},{"value":"MQ=="}]}`)
		c := start(fromEarliest)
		if got := c.poll("timeout=20000"); len(got) != 1 {
			t.Fatalf("got %v", got)
		}
		c.expectError(`"error_code":50002`, "UTF-8", `"topic":"t","partition":0,"offset":1`)
		u.expectCommitted(0, 1)
		c.expectError("key", "not JSON", `"offset":2`)
		c.expectOffsets(3)
	})
}

func TestRESTProxyReportsRemovedRecordsOnce(t *testing.T) {
	eachMode(t, func(_ *testing.T, u, admin apiUser, start func(string) proxyConsumer) {
		c := start("")
		c.drain()
		c.delete()
		u.produceTo(0, 5)
		admin.must("POST /v1/topics/t/records:delete", `{"offsets":{"0":3}}`)
		c = start("")
		c.expectError(`"error_code":50002`, `"topic":"t","partition":0`)
		c.expectOffsets(3, 4)
	})
}

// A gap that a poll finds after some records must not be confirmed with them.
func TestRESTProxyDoesNotCommitUnreportedGap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, admin := startProxyTopic(t, 2)
		c := u.subscriber("a", "")
		c.drain()
		c.delete()
		u.produceTo(0, 1)
		u.produceTo(1, 5)
		admin.must("POST /v1/topics/t/records:delete", `{"offsets":{"1":3}}`)
		c = u.subscriber("a", `,"fetch.min.bytes":-1`)
		if got := c.poll("timeout=20000"); !slices.Equal(got, []proxyRecord{{0, 0}}) {
			t.Fatalf("got %v", got)
		}
		c.post("/offsets", "", 200, "[]")
		u.expectCommitted(1, 0)
		c.expectError(`"reason":"deleted","topic":"t","partition":1,"offset":0,"next_offset":3`)
		c.expectOffsets(3, 4)
	})
}

func TestRESTProxyReportsRecreatedTopicOnce(t *testing.T) {
	eachMode(t, func(_ *testing.T, u, admin apiUser, start func(string) proxyConsumer) {
		u.produceTo(0, 2)
		c := start(fromEarliest)
		c.expectOffsets(0, 1)
		admin.must("DELETE /v1/topics/t", "")
		admin.must("POST /v1/topics", `{"topic":"t","partitions":1}`)
		u.produceTo(0, 3)
		c.expectError(`"error_code":50002`, `"topic":"t"`)
		c.expectOffsets(0, 1, 2)
	})
}

func TestRESTProxyStopIsRetriableAndConfirmsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u, _ := startProxyTopic(t, 1)
		u.produceTo(0, 4)
		c := u.subscriber("a", fromEarliest)
		c.poll("timeout=20000&max_bytes=2")
		c.poll("max_bytes=2")
		waiting := u.instance("b", "")
		waiting.post("/subscription", `{"topics":["other"]}`, 204, "")
		stopped := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			n.Admin.EndCalls()
			close(stopped)
		})
		u.expect("GET "+waiting.path+"/records?timeout=30000", "", 503, "50003")
		<-stopped
		u.expect("GET "+c.path+"/records", "", 503, "50003")
		u.expect("POST /topics/t", `{"records":[{"value":1}]}`, 503, "50003")
		offsets, err := kadm.NewClient(client(t, n)).FetchOffsets(t.Context(), "g")
		if got, _ := offsets.Lookup("t", 0); err != nil || got.At != 2 {
			t.Errorf("the committed offset is %d, want 2: %v", got.At, err)
		}
	})
}

func TestRESTProxyDeleteDuringRebalanceLeavesGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 2)
		u.produceTo(0, 1)
		a := u.subscriber("a", fromEarliest)
		a.poll("timeout=20000")
		b := u.subscriber("b", "")
		b.drain() // its JoinGroup request waits for a
		b.delete()
		if a.drain(); len(a.partitions()) != 2 {
			t.Errorf("a has the partitions %v", a.partitions())
		}
	})
}

// An instance that sets neither name of the auto-commit setting may be Confluent's client or Strimzi's.
func TestRESTProxyCommitOfUnknownDialectSkipsNothing(t *testing.T) {
	for name, commits := range map[string][][2]int{ // the offset sent, and the offset stored
		"bridge, per response":     {{5, 5}},
		"bridge, per record":       {{1, 1}, {2, 2}, {3, 3}, {4, 4}, {5, 5}},
		"bridge, within response":  {{3, 3}},
		"bridge, all but the last": {{4, 4}},
		"Confluent, no record":     {{-1, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, u, _ := startProxyTopic(t, 1)
				u.produceTo(0, 5)
				c := u.subscriber("a", fromEarliest)
				c.expectOffsets(0, 1, 2, 3, 4)
				commit := func(sent, stored int) {
					t.Helper()
					c.post("/offsets", fmt.Sprintf(`{"offsets":[{"topic":"t","partition":0,"offset":%d}]}`, sent), 200, "[]")
					c.expect("GET "+c.path+"/offsets", `{"partitions":[{"topic":"t","partition":0}]}`, 200, fmt.Sprintf(`"offset":%d,`, stored))
				}
				for _, offsets := range commits {
					commit(offsets[0], offsets[1])
				}
				c.poll("timeout=1000") // confirms the response, so a client of Confluent's proxy repeats nothing
				u.expectCommitted(0, 5)
			})
		})
	}
}

// A request that cannot deliver records to the application must not move its consumer.
func TestRESTProxyRejectsPollsThatLoseRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startRESTProxy(t)
		u.must("POST /topics/readings", `{"records":[{"value":1}]}`)
		instance := u.assignedConsumer("json", "readings")
		u.expect("HEAD "+instance+"/records?timeout=5000", "", 405, "")
		u.with("Sec-Fetch-Site", "cross-site").expect("GET "+instance+"/records?timeout=5000", "", 403, "cross-origin")
		if got := u.receive(instance); !strings.Contains(got, `"offset":0`) {
			t.Errorf("the application received %s", got)
		}
	})
}
