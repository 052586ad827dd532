package clustertest

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestRejectedRecordsFailAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"state","configs":{"cleanup.policy":"compact","max.message.bytes":"2000"}}`)
		req := &v1.ProduceRequest{Topic: "state"}
		for i := range 100 {
			req.Records = append(req.Records, &v1.Record{Key: fmt.Append(nil, i), Value: make([]byte, 100)})
		}
		req.Records[10].Key = nil
		req.Records[70].Value = make([]byte, 3000)
		resp, err := recordService(u).Produce(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		next := int64(0)
		for i, ack := range resp.Records {
			if want := map[int]string{10: "INVALID_RECORD", 70: "MESSAGE_TOO_LARGE"}[i]; want != "" {
				if e := ack.Error; e.GetName() != want || e.Retriable || e.MayBeStored == nil || *e.MayBeStored {
					t.Errorf("record %d: %v", i, ack)
				}
			} else if next++; ack.Error != nil || ack.Offset != next-1 {
				t.Errorf("record %d: %v", i, ack)
			}
		}
	})
}

func TestProduceAfterTopicIsRecreated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "auto.create.topics.enable=false")
		for range 3 {
			u.must("POST /v1/topics", `{"topic":"orders"}`)
			u.expect("POST /v1/topics/orders/records", "x", 200, `"offset":0`)
			u.must("DELETE /v1/topics/orders", "")
		}
		u.expect("POST /v1/topics/orders/records", "x", 404, `"mayBeStored":false`)
	})
}

func TestStoppingNodeRejectsRecordsAsRetriable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t, "admin.listener=127.0.0.1:0")
		u := apiUser{t: t, address: nodes[1].AdminAddr()}
		u.must("POST /v1/topics", `{"topic":"blocked","replicationFactor":3,"configs":{"min.insync.replicas":"3"}}`)
		stopBeforeDeadline(t, nodes[3])
		var waiting sync.WaitGroup
		waiting.Go(func() {
			u.expect("POST /v1/topics/blocked/records", "x", 503, `"retriable":true,"message":"the node is stopping"`)
		})
		time.Sleep(5 * time.Second)
		u.must("POST /v1/topics", `{"topic":"other","replicationFactor":2}`)
		u.must("POST /v1/topics/other/records", "x")
		nodes[1].Admin.EndCalls()
		waiting.Wait()
	})
}

func TestAmbiguousRecordsAreRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 3)
		u.must("POST /v1/topics", `{"topic":"copy"}`)
		u.must("POST /v1/records?topic=copy", u.must("GET /v1/topics/jobs/records", ""))
		u.must("POST /v1/batches?topic=copy", u.must("GET /v1/topics/jobs/batches", ""))
		u.expect("POST /v1/records?topic=copy", `{"topic":"jobs","value":"x"}`, 400, "name it in only one")
		u.expect("POST /v1/topics/copy/records?value=x", "y", 400, "both in the query and as the body")
		u.expect("POST /v1/records?topic=copy", `{"value":"\ud83d\ude00 \\ud800 \ud800"}`, 400, "unpaired surrogate")
		u.expect("POST /v1/batches?topic=copy", `{"records":[{"value":"x"},{"timestamp":1767225600000000}]}`, 400, "outside the years")
		u.must("POST /v1/records?topic=copy", `{"value":"\ud83d\ude00 \\ud800"}`)
		for topic, want := range map[string]int{"jobs": 3, "copy": 7} {
			if got := strings.Count(u.must("GET /v1/topics/"+topic+"/records", ""), "\n"); got != want {
				t.Errorf("%s has %d records, want %d", topic, got, want)
			}
		}
	})
}

func TestQuotaSlowsAnUploadWithoutFailingIt(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"a"}`)
		u.must("PATCH /v1/quotas", `{"clientId":"streambus-admin","set":{"producer_byte_rate":20000}}`)
		got := u.must("POST /v1/records?topic=a", strings.Repeat(`{"value":"`+strings.Repeat("x", 10_000)+`"}`+"\n", 400))
		if failed := strings.Count(got, "error"); failed > 0 || !strings.Contains(got, `"offset":399`) {
			t.Errorf("%d records have failed: %s", failed, got[max(0, len(got)-500):])
		}
	})
}

func TestTopicLimitAppliesToACachedProducer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "socket.request.max.bytes=3000000")
		u.must("POST /v1/topics", `{"topic":"documents"}`)
		for _, step := range []struct {
			limit, size int
			failure     string
		}{
			{1_048_588, 1_040_000, ""},
			{1_048_588, 1_500_000, "larger than max.message.bytes, 1048588"},
			{20_000_000, 1_500_000, ""},
			{20_000_000, 3_500_000, "the producer's limit is"},
			{2_000, 3_000, "larger than max.message.bytes, 2000"},
		} {
			u.must("PATCH /v1/configs/topic/documents", fmt.Sprintf(`{"set":{"max.message.bytes":"%d"}}`, step.limit))
			_, err := recordService(u).Produce(t.Context(), &v1.ProduceRequest{Topic: "documents", Records: []*v1.Record{{Value: make([]byte, step.size)}}})
			if (err == nil) != (step.failure == "") || !strings.Contains(fmt.Sprint(err), step.failure) {
				t.Errorf("%+v: %v", step, err)
			}
		}
	})
}

func TestProduceThatStoresNothingFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "auto.create.topics.enable=false")
		u.must("POST /v1/topics", `{"topic":"state","configs":{"cleanup.policy":"compact","max.message.bytes":"2000"}}`)
		const good, keyless = `{"key":"k","value":"v"}`, `{"value":"v"}`
		large := `{"key":"k","value":"` + strings.Repeat("x", 3000) + `"}`
		u.header = http.Header{"Content-Type": {"application/json"}}
		for _, c := range []struct {
			path, body string
			status     int
			text       string
		}{
			{"/v1/records?topic=state", keyless, 400, "1 of 1 records failed"},
			{"/v1/records?topic=state", large + "\n" + keyless, 413, `{"number":1,`},
			{"/v1/records?topic=missing", good, 404, `"mayBeStored":false`},
			{"/v1/records?topic=state", strings.Repeat(keyless+"\n", 20_000), 400, "the rest of the body was not read"},
			{"/v1/records?topic=state", "", 400, "the body has no records"},
			{"/v1/records?topic=state", `{"progress":{"done":true}}`, 204, ""},
			{"/v1/batches?topic=state", `{"records":[` + keyless + "," + large + `]}`, 400, "2 of 2 records failed"},
			{v1.RecordServiceProduceProcedure, `{"topic":"state","records":[` + keyless + "," + large + `]}`, 400, "2 of 2 records failed"},
		} {
			u.expect("POST "+c.path, c.body, c.status, c.text)
		}
		if got := u.must("GET /v1/topics/state/records", ""); got != "" {
			t.Errorf("stored: %s", got)
		}

		lines := strings.Split(strings.TrimSpace(u.must("POST /v1/records?topic=state", large+"\n"+good+"\n"+keyless)), "\n")
		if len(lines) != 4 || !strings.Contains(lines[3], "2 of 3 records failed") || !strings.Contains(lines[3], `"mayBeStored":true`) {
			t.Errorf("a partly failed stream: %q", lines)
		}
	})
}

func TestInterruptedProduceStreamReportsItsStoredRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		for path, good := range map[string]string{"/v1/records": `{"value":"v"}`, "/v1/batches": `{"records":[{"value":"v"}]}`} {
			body := good + "\n" + good + "\n" + `{"valeu":"v"}` + "\n" + good
			for _, text := range []string{`"INVALID_REQUEST"`, "valeu", `records stored before this error: 2","mayBeStored":true`} {
				u.expect("POST "+path+"?topic=orders", body, 200, text)
			}
		}
	})
}

func TestFailedFirstRecordReachesClientThatWaitsForIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "auto.create.topics.enable=false")
		body, input := io.Pipe()
		defer input.Close()
		go fmt.Fprintln(input, `{"topic":"missing","value":"v"}`)
		resp := u.open("POST /v1/records", body)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusNotFound || !strings.Contains(string(text), "1 of 1 records failed") {
			t.Errorf("%s, %v: %s", resp.Status, err, text)
		}
	})
}

func TestGRPCProduceStreamEndsWithCountOfFailures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t, "auto.create.topics.enable=false")
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		stream, err := recordService(u).ProduceStream(t.Context())
		failOn(t, err)
		for _, topic := range []string{"missing", "orders"} {
			failOn(t, stream.Send(&v1.Record{Topic: topic}))
			if ack, err := stream.Receive(); err != nil || (ack.Error == nil) != (topic == "orders") {
				t.Fatalf("%s: %v, %v", topic, ack, err)
			}
		}
		failOn(t, stream.CloseSend())
		if _, err := stream.Receive(); err == nil || !strings.Contains(err.Error(), "1 of 2 records failed") {
			t.Errorf("the stream ends with %v", err)
		}
	})
}
