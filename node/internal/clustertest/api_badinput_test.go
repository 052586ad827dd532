package clustertest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rest"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/invariants"
)

func TestAPIExplainsBadRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		big := strings.Repeat("x", rest.MostBytes+1)
		for _, c := range []struct {
			request, body string
			status        int
			text          string
		}{
			{"POST /v1/topics", `{"topic":"a"`, 400, "malformed JSON: unexpected end of input"},
			{"POST /v1/topics", `{"name":"a"}`, 400, `unknown field \"name\" (allowed: topic, `},
			{"POST /v1/topics", `{"topic":"a/b"}`, 400, `"INVALID_TOPIC_EXCEPTION","number":17`},
			{"POST /v1/topics", `{"topic":"orders"}`, 409, `"TOPIC_ALREADY_EXISTS","number":36,"retriable":false`},
			{"POST /v1/topics", `{"topic":"a","configs":{"retention.sm":"1"}}`, 400, `"INVALID_CONFIG"`},
			{"POST /v1/topics", `{"topic":"a","configs":{"a=b":"1"}}`, 400, `is not a valid name`},
			{"PATCH /v1/topics/orders", `{"topic":"other","partitions":2}`, 400, "topic is already set in the path"},
			{"PATCH /v1/topics/orders", `{}`, 400, "nothing to change: specify partitions, config or deleteConfig"},
			{"POST /v1/topics", big, 413, `"MESSAGE_TOO_LARGE","number":10`},
			{"POST /v1/topics/orders/records", big[:1<<21], 413, `"MESSAGE_TOO_LARGE"`},
			{"POST /v1/topics/orders/records?partition=7", "x", 400, "partition"},
			{"POST /v1/topics/orders/records?header=x", "x", 400, "is not name=value"},
			{"POST /v1/records", "{\"topic\":\"orders\",\"value\":\"a\"}\n" + big, 200, `"MESSAGE_TOO_LARGE"`},
			{"POST /v1/records", `{"value":"a"}`, 400, "required for every record"},
			{"GET /v1/topics?filtre=x", "", 400, `unknown field \"filtre\"`},
			{"GET /v1/topics?pageSize=x", "", 400, `pageSize: \"x\" is not a 32-bit integer`},
			{"GET /v1/topics/nope", "", 404, `"UNKNOWN_TOPIC_OR_PARTITION","number":3,"retriable":true`},
			{"GET /v1/topics/nope/records", "", 404, "UNKNOWN_TOPIC_OR_PARTITION"},
			{"GET /v1/topics/orders/records?from=yesterday", "", 400, "from: "},
			{"GET /v1/topics/orders/records?from=7", "", 400, "offset 7 is out of range (log start 0, end"},
			{"GET /v1/topics/orders/records?filter=%22a", "", 400, "unterminated quote"},
			{"GET /v1/topics/orders/records?partitions=x", "", 400, "partitions: "},
			{"GET /v1/groups/nope", "", 404, "GROUP_ID_NOT_FOUND"},
			{"POST /v1/groups/g/offsets:reset", `{"to":"earliest"}`, 400, "one of topics, allTopics"},
			{"POST /v1/groups/g/offsets:reset", `{"topics":["orders"],"to":"soon"}`, 400, "neither milliseconds, a time"},
			{"GET /v1/configs/thing", "", 400, "unknown resource type"},
			{"GET /v1/topics/orders/" + strings.Repeat("x", 100<<10), "", 404, "unknown endpoint"},
			{"GET /v1/topics?filter=" + strings.Repeat("x", 100<<10), "", 431, ""},
			{"DELETE /v1/cluster", "", 404, "unknown endpoint DELETE /v1/cluster"},
		} {
			if len(c.request) > 10<<10 {
				c.status, c.text = 431, "" // the headers have a limit
			}
			u.expect(c.request, c.body, c.status, c.text)
		}
		var errorOf struct {
			Error struct{ Name, Message string }
		}
		_, response := u.call("GET /v1/topics/nope", "")
		if err := json.Unmarshal([]byte(response), &errorOf); err != nil || errorOf.Error.Message == "" {
			t.Errorf("%v: %s", err, response)
		}
		client := connect.NewClient(connecthttp.NewTransport(overHTTP2(t), "http://"+u.address, connecthttp.WithGRPC()))
		_, err := v1.NewTopicServiceClient(client).DescribeTopics(t.Context(), &v1.DescribeTopicsRequest{Topics: []string{"nope"}})
		if connect.CodeOf(err) != connect.CodeNotFound || !strings.Contains(fmt.Sprint(err), "nope") {
			t.Errorf("by gRPC: %v", err)
		}
	})
}

func TestAPIReadEndsOnTopicDeletion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics/orders/records", "one")
		resp := u.open("GET /v1/topics/orders/records?follow=true", http.NoBody)
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		if !lines.Scan() || !strings.Contains(lines.Text(), `"value":"one"`) {
			t.Fatalf("%s, %v", lines.Text(), lines.Err())
		}
		u.must("DELETE /v1/topics/orders", "")
		if !lines.Scan() || !strings.Contains(lines.Text(), `{"error":{"name":"UNKNOWN_TOPIC_OR_PARTITION"`) || !strings.Contains(lines.Text(), "was deleted") {
			t.Errorf("the last line is %s, %v", lines.Text(), lines.Err())
		}
	})
}

// A client that stops reading neither blocks other clients nor ties up the node's memory.
func TestStalledAPIReaderUsesBoundedMemory(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("measures costs: runs without the race detector")
	}
	_, u := startAPI(t)
	value := strings.Repeat("v", 500_000)
	for range 100 {
		u.must("POST /v1/topics/orders/records", value)
	}
	before := heap()
	for range 8 {
		c, err := bubble.Dial(t, u.address)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprintf(c, "GET /v1/topics/orders/records?follow=true HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := io.ReadFull(c, make([]byte, 1000)); err != nil { // the stream runs
			t.Fatal(err)
		}
	}
	// A reader that starts later reaches the end, so the stalled ones have had the time to fetch everything.
	resp := u.open("GET /v1/topics/orders/records", http.NoBody)
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err != nil || n < int64(100*len(value)) {
		t.Fatalf("the last reader got %d bytes, %v; want all 100 records", n, err)
	}
	if after := heap(); after > before+8*(8<<20) {
		t.Errorf("eight readers that don't read hold %d MiB", (after-before)>>20)
	}
	u.must("GET /v1/topics/orders/records?count=3", "")
}

func heap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func TestAPIOfAnyNodeServesWholeCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, "admin.listener=127.0.0.1:0")
		u := apiUser{t: t, address: nodes[1].AdminAddr()}
		await(t, "three brokers", nodes[1:], func(*controller.Image) bool { return nodes[1].countActiveBrokers() == 3 })
		u.must("POST /v1/topics", `{"topic":"orders","replicaAssignment":"1,2,3"}`)
		for partition := range 3 {
			u.must(fmt.Sprintf("POST /v1/topics/orders/records?partition=%d", partition), "x")
		}
		if got := strings.Count(u.must("GET /v1/topics/orders/records", ""), `"value":"x"`); got != 3 {
			t.Errorf("%d records", got)
		}
		stopNode(t, nodes[3])
		u.expect("GET /v1/topics/orders", "", 200, `"error":"LEADER_NOT_AVAILABLE`)
		u.expect("GET /v1/topics/orders/records", "", 503, "LEADER_NOT_AVAILABLE")
		u.expect("GET /v1/topics/orders/records?partitions=0", "", 200, `"value":"x"`)
		u.expect("GET /v1/cluster?partitions=true", "", 200, `"without leader"`)
		if worst := u.must("GET /v1/cluster?partitions=true&partitionLimit=1", ""); strings.Count(worst, `"troubles"`) != 1 || !strings.Contains(worst, `"partition":2,"leader":-1`) {
			t.Errorf("the worst partition is %s", worst)
		}
	})
}

// A user may send consecutive requests to different nodes.
func TestAPIReadsItsWritesAcrossNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		allowSlowCatchUp(t)
		nodes, _, _ := startThree(t, "admin.listener=127.0.0.1:0")
		await(t, "three brokers", nodes[1:], func(*controller.Image) bool { return nodes[1].countActiveBrokers() == 3 })
		for i := range 30 {
			changing, looking := apiUser{t: t, address: nodes[1+i%3].AdminAddr()}, apiUser{t: t, address: nodes[1+(i+1)%3].AdminAddr()}
			changing.must("POST /v1/topics", `{"topic":"orders"}`)
			looking.expect("GET /topics", "", 200, ">orders<")
			looking.expect("GET /v1/cluster", "", 200, `"totals":{"topics":1,`)
			changing.must("DELETE /v1/topics/orders", "")
			if page := looking.must("GET /topics", ""); strings.Contains(page, ">orders<") {
				t.Fatalf("%d: a topic that was deleted is still there", i)
			}
		}
	})
}
