package amplification

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/rest"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func scaled(clients int) int {
	if testing.Short() {
		return clients / 8
	}
	return clients
}

func TestLargestBodies(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("measures costs: runs without the race detector")
	}
	s := start(t)
	text := repeat("<", rest.MostBytes-100)
	elements := strings.Repeat("{},", budget.MaxElements/2-10) + "{}"
	for name, r := range map[string]request{
		"string":     {target: "ADMIN POST /v1/topics", body: []byte(`{"topic":"` + text + `"}`)},
		"field name": {target: "ADMIN POST /v1/records", body: []byte(`{"` + text + `":1}`)},
		"elements":   {target: "ADMIN POST /v1/batches", body: []byte(`{"records":[` + elements + `]}`)},
		"compressed": grpcRequest(t, v1.RecordServiceProduceProcedure, &v1.ProduceRequest{Topic: "sink", Records: []*v1.Record{{Value: []byte(text)}}}),
		"bomb":       grpcRequest(t, v1.TopicServiceListTopicsProcedure, &v1.ListTopicsRequest{Filter: repeat("x", 8*rest.MostBytes)}),
		"form":       {"ADMIN POST /topics/sink", []byte("value=" + text), formType},
		"proxy":      {target: "REST POST /consumers/g", body: []byte(`{"name":"` + text + `"}`)},
		"registry":   {target: "REGISTRY POST /subjects/s/versions", body: []byte(`{"schemaType":"` + text + `"}`)},
	} {
		t.Run(name, func(t *testing.T) {
			watchMemory(t)
			var clients sync.WaitGroup
			defer clients.Wait()
			for range scaled(8) {
				// The node may reject a request and close the connection before the body is sent.
				clients.Go(func() { _, _ = s.send(t.Context(), "bob", r, io.Discard) })
			}
			s.checkServed(t)
		})
	}
}

// produce creates a topic, and writes batches of equal records to its two partitions in turn. It builds the batches itself, because a
// producer may split them anywhere.
func (s *server) produce(t *testing.T, topic string, codec kafkaproto.Codec, batches, records, valueBytes int) {
	s.must(t, "ADMIN POST /v1/topics", `{"topic":"`+topic+`","partitions":2}`)
	address, _ := s.addresses.Load("SASL_PLAINTEXT")
	client, err := kgo.NewClient(kgo.SeedBrokers(address.(string)), kgo.SASL(plain.Auth{User: "bob", Pass: "secret"}.AsMechanism()),
		kgo.MaxVersions(kversion.V4_0_0()), kgo.ProduceRequestTimeout(time.Minute)) // later versions need the topic's ID
	check(t, err)
	defer client.Close()
	builder := kafkaproto.NewBuilder()
	builder.Codec = codec
	record := kafkaproto.Record{Timestamp: kafkaproto.Timestamp(time.Now().UnixMilli()), Value: []byte(repeat("v", valueBytes))}
	for range records {
		builder.Append(record)
	}
	batch, err := builder.Batch()
	check(t, err)
	for i := range batches {
		req := kmsg.NewPtrProduceRequest()
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(i % 2), Records: batch}}}}
		resp, err := req.RequestWith(t.Context(), client)
		check(t, err)
		check(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	}
}

// settle waits until the node has done all that it can for stalled clients, and measures the heap.
func (s *server) settle(t *testing.T) {
	var stats runtime.MemStats
	for {
		before := stats.TotalAlloc
		for range 4 {
			s.checkServed(t)
		}
		if runtime.ReadMemStats(&stats); stats.TotalAlloc-before < 12<<20 {
			runtime.GC()
			return
		}
	}
}

func TestClientsThatDoNotRead(t *testing.T) {
	s := start(t)
	s.produce(t, "compressed", kafkaproto.CodecZstd, 16, 4, 900_000)
	s.produce(t, "tiny", kafkaproto.CodecNone, 4, 50_000, 0)
	for i := range 6 {
		schema := encodeJSON(object{"type": "record", "name": "r", "fields": []any{}, "doc": repeat("d", 900_000+i)})
		s.must(t, "REGISTRY POST /subjects/large/versions", string(encodeJSON(object{"schema": string(schema)})))
	}
	for target, clients := range map[string]int{
		"REGISTRY GET /schemas":                               400,
		"ADMIN GET /v1/topics/compressed/records":             64,
		"ADMIN GET /v1/topics/tiny/batches":                   64,
		"ADMIN GET /v1/topics/compressed/records:search":      64,
		"ADMIN GET /topics/compressed/records/0/0?whole=true": 64,
	} {
		t.Run(target, func(t *testing.T) {
			watchMemory(t)
			for range scaled(clients) {
				req := s.newRequest(t.Context(), "bob", request{target: target})
				c, err := net.Dial("tcp", req.Host)
				check(t, err)
				defer c.Close()
				check(t, req.Write(c))
			}
			s.settle(t)
		})
	}
	t.Run("idle proxy consumers", func(t *testing.T) {
		watchMemory(t)
		for i := range scaled(128) {
			instance := fmt.Sprint("/consumers/idle/instances/", i)
			s.must(t, "REST POST /consumers/idle", fmt.Sprintf(`{"name":"%d","auto.offset.reset":"earliest"}`, i))
			created := time.Now()
			defer func() {
				status, response := s.call(t, "bob", "REST DELETE "+instance, "")
				// The proxy closes a consumer whose records have blocked other readers for 30 s.
				if expired := status == http.StatusNotFound && time.Since(created) > 30*time.Second; status != http.StatusNoContent && !expired {
					t.Errorf("deleting %s: %d %s", instance, status, response)
				}
			}()
			s.must(t, "REST POST "+instance+"/assignments", `{"partitions":[{"topic":"compressed","partition":0}]}`)
		}
		s.settle(t)
	})
	// The topic is larger than the principal's share, so these need the memory of the clients above, and their own, to be released.
	t.Run("shortened fetches lose nothing", func(t *testing.T) {
		if got := strings.Count(s.must(t, "ADMIN GET /v1/topics/compressed/records", ""), `"offset"`); got != 64 {
			t.Errorf("the stream has %d records, want 64", got)
		}
		s.must(t, "REST POST /consumers/proxy", `{"name":"one","auto.offset.reset":"earliest"}`)
		s.must(t, "REST POST "+consumer+"/subscription", `{"topics":["compressed"]}`)
		for got := 0; got != 64; {
			n := strings.Count(s.must(t, "REST GET "+consumer+"/records?timeout=60000", ""), `"offset"`)
			if got += n; n == 0 {
				t.Fatalf("the consumer got %d records, want 64", got)
			}
		}
	})
}

func TestInputBeyondALimitIsRejected(t *testing.T) {
	s := start(t)
	s.must(t, "REST POST /consumers/proxy", `{"name":"one"}`)
	long := repeat("x", 1025)
	for _, c := range []struct {
		target string
		body   object
		want   string
	}{
		{"ADMIN GET /v1/groups?filter=" + long, nil, "longer than 1024"},
		{"ADMIN POST /v1/partitions:elect", object{"partitions": "orders:0-10000"}, "more than 10000 partitions"},
		{"ADMIN POST /v1/acls", object{"topics": numbered("t", 101), "allowPrincipals": numbered("u", 10)}, "exceed 1000 ACLs"},
		{"ADMIN PATCH /v1/quotas", object{"remove": numbered("q", 10_001)}, "more than 10000 elements"},
		{"ADMIN PATCH /v1/quotas", object{"remove": numbered(long, 512)}, "exceed 524288 bytes"},
		{"ADMIN PATCH /v1/quotas", object{"user": repeat("x", 32_768)}, "longer than 32767"},
		{"ADMIN POST /v1/acls", object{"users": repeat("x", 32_767), "allowPrincipals": "u"}, "longer than 32762"},
		{"ADMIN POST /v1/records", object{"topic": long}, "longer than 249"},
		{"REST POST " + consumer + "/subscription", object{"topic_pattern": repeat("a{1000}", 1024)}, "too large"},
		{"REST POST /consumers/g", object{"name": long}, "longer than 1024"},
		{"REST POST " + consumer + "/subscription", object{"topic_pattern": long}, "longer than 1024"},
		{"REST POST " + consumer + "/subscription", object{"topics": numbered("t", 1001)}, "more than 1000 topics"},
	} {
		if status, response := s.call(t, "bob", c.target, string(encodeJSON(c.body))); status/100 != 4 || !strings.Contains(response, c.want) {
			t.Errorf("%s: %d %.300s, want %q", c.target, status, response, c.want)
		}
	}
	s.must(t, "REST POST "+consumer+"/assignments", string(encodeJSON(object{"partitions": numbered(object{"topic": "orders"}, budget.MaxListLength)})))
	for user, want := range map[string]int{"bob": http.StatusTooManyRequests, "alice": http.StatusNoContent} {
		s.call(t, user, "REST POST /consumers/g", `{"name":"two"}`)
		if status, response := s.call(t, user, "REST POST /consumers/g/instances/two/subscription", `{"topics":["orders"]}`); status != want {
			t.Errorf("a further subscription of %s: %d %s", user, status, response)
		}
	}
}

func TestUnreadablePartitionDropsNoOtherRecords(t *testing.T) {
	s := start(t)
	s.produce(t, "bomb", kafkaproto.CodecZstd, 1, 40, 900_000)
	if stream := s.must(t, "ADMIN GET /v1/topics/bomb/records", ""); !strings.HasPrefix(stream, `{"error":{"name":"MESSAGE_TOO_LARGE"`) {
		t.Errorf("a batch beyond the limit: %.300s", stream)
	}
	s.must(t, "REST POST /consumers/proxy", `{"name":"one","auto.offset.reset":"earliest"}`)
	s.must(t, "REST POST "+consumer+"/assignments", `{"partitions":[{"topic":"bomb","partition":0},{"topic":"orders","partition":0}]}`)
	var responses string
	testwait.Until(t, "the error and the other partition's record", func() bool {
		_, response := s.call(t, "bob", "REST GET "+consumer+"/records", "")
		responses += response
		return strings.Contains(responses, `"error_code":50002`) && strings.Contains(responses, `"topic":"orders"`)
	})
}

func TestACLRequestForManyResourcesSelectsOnlyThose(t *testing.T) {
	s := start(t)
	acls := object{"topics": numbered("t", 30), "transactionalIds": numbered("t", 30), "allowPrincipals": numbered("u", 2)}
	s.must(t, "ADMIN POST /v1/acls", string(encodeJSON(acls)))
	s.must(t, "ADMIN POST /v1/acls", string(encodeJSON(with(acls, "pattern", "prefixed"))))
	listed := s.must(t, "ADMIN GET /v1/acls?"+encodeQuery(object{"transactionalIds": numbered("t", 20), "principals": "u0"}), "")
	if got := strings.Count(listed, `"principal"`); got != 20 {
		t.Errorf("%d ACLs, want 20: %s", got, listed)
	}
}

func TestLoginsAreAuditedWithTheirListener(t *testing.T) {
	s := start(t)
	for _, listener := range []string{"ADMIN", "REST", "REGISTRY"} {
		s.call(t, "alice", listener+" GET /", "")
		testwait.Until(t, "a login at "+listener, func() bool {
			return strings.Contains(readFile(t, s.auditFile), `"login","principal":"User:alice","host":"127.0.0.1","listener":"`+listener+`"`)
		})
	}
}

func TestSlowProxyConsumersTakeTurns(t *testing.T) {
	s := start(t)
	s.produce(t, "backlog", kafkaproto.CodecZstd, 1, 20_000, 400) // two copies fit a principal's share
	var next [4]int64
	for i := range next {
		group := fmt.Sprint("REST POST /consumers/slow", i)
		s.must(t, group, `{"name":"one","auto.offset.reset":"earliest"}`)
		if i%2 == 0 {
			s.must(t, group+"/instances/one/subscription", `{"topics":["backlog"]}`)
		} else {
			s.must(t, group+"/instances/one/assignments", `{"partitions":[{"topic":"backlog","partition":0}]}`)
		}
	}
	testwait.Until(t, "every consumer has had several turns", func() bool {
		for i := range next {
			var records []struct{ Offset int64 }
			response := s.must(t, fmt.Sprintf("REST GET /consumers/slow%d/instances/one/records?max_bytes=1000&timeout=100", i), "")
			check(t, json.Unmarshal([]byte(response), &records))
			for _, r := range records {
				if r.Offset != next[i] {
					t.Fatalf("consumer %d got offset %d, want %d", i, r.Offset, next[i])
				}
				next[i]++
			}
		}
		return slices.Min(next[:]) >= 6
	})
}
