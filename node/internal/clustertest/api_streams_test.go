package clustertest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestGRPCStreams(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		records := v1.NewRecordServiceClient(connect.NewClient(connecthttp.NewTransport(overHTTP2(t), "http://"+u.address, connecthttp.WithGRPC())))

		writer, err := records.ProduceStream(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		acknowledged := map[int64]bool{}
		for i := range 3 {
			if err := writer.Send(&v1.Record{Topic: "orders", Value: fmt.Append(nil, "value ", i)}); err != nil {
				t.Fatal(err)
			}
			ack, err := writer.Receive() // comes before the stream ends
			if err != nil || ack.Error != nil || ack.Offset != int64(i) {
				t.Fatalf("%v, %v", ack, err)
			}
			acknowledged[ack.Number] = true
		}
		if err := writer.Send(&v1.Record{Value: []byte("of no topic")}); err != nil || len(acknowledged) != 3 {
			t.Fatal(err, acknowledged)
		}
		if _, err := writer.Receive(); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("a record without a topic: %v", err)
		}

		reader, err := records.Read(t.Context(), &v1.ReadRequest{Topic: "orders", From: "1", Filter: "2"})
		if err != nil {
			t.Fatal(err)
		}
		found, err := reader.Receive()
		if err != nil || string(found.GetRecord().GetValue()) != "value 2" {
			t.Errorf("%v, %v", found, err)
		}
		last, err := reader.Receive()
		if err != nil || last.Progress.GetLooked() != 2 || last.Progress.Found != 1 || !last.Progress.Done {
			t.Errorf("%v, %v", last, err)
		}
		if _, err := reader.Receive(); !errors.Is(err, io.EOF) {
			t.Errorf("after the end: %v", err)
		}

		member, err := records.Consume(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := member.Send(&v1.ConsumeRequest{Group: "billing", Topics: []string{"orders"}, ManualCommit: true}); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			if _, err := member.Receive(); err != nil {
				t.Fatal(err)
			}
		}
		commit := &v1.ConsumeRequest{Commit: []*v1.CommitOffset{{Topic: "orders", Offset: 2}}}
		if err := errors.Join(member.Send(commit), member.CloseSend()); err != nil {
			t.Fatal(err)
		}
		if _, err := member.Receive(); !errors.Is(err, io.EOF) {
			t.Errorf("the client has ended the stream: %v", err)
		}
		if got := u.must("GET /v1/groups/billing", ""); !strings.Contains(got, `"committed":2`) || !strings.Contains(got, `"state":"Empty"`) {
			t.Errorf("after a commit: %s", got)
		}
	})
}

func TestStreamsEndWhenTheNodeStops(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics/orders/records", "one")
		resp := u.open("GET /v1/topics/orders/records?follow=true", http.NoBody)
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		lines.Scan()
		stopBeforeDeadline(t, n)
		if !lines.Scan() || !strings.Contains(lines.Text(), "the node is stopping") {
			t.Errorf("the last line is %s, %v", lines.Text(), lines.Err())
		}
	})
}

func TestServerSentEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics/orders/records", "one")
		u.header = http.Header{"Accept": {"text/event-stream"}}
		const id = `id: [\w-]+\n`
		want := regexp.MustCompile(`^` + id + `\n` + id + `data: \{"topic":"orders".*\n\n` + id +
			`event: progress\ndata: \{"looked":1,"found":1,"done":true,"remaining":\[\],"remainingOffsets":0,"cursor":"[\w-]+"\}$`)
		events := strings.TrimSpace(u.must("GET /v1/topics/orders/records", ""))
		if !want.MatchString(events) {
			t.Errorf("%q", events)
		}
	})
}

// The unread body of a rejected stream must not reach the next request on its connection.
func TestRejectedStreamDoesNotAffectNextRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		record := `{"topic":"orders","value":"x"}` + "\n"
		for range 20 {
			u.expect("POST /v1/records", `{"value":"of no topic"}`+"\n"+strings.Repeat(record, 1000), 400, "required for every record")
			u.expect("POST /v1/records", record, 200, `"topic":"orders"`)
		}
	})
}

func TestShareGroupsAreDescribed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		for _, value := range []string{"one", "two", "three"} {
			u.must("POST /v1/topics/orders/records", value)
		}
		u.must("PATCH /v1/configs/group/workers", `{"set":{"share.auto.offset.reset":"earliest"}}`)
		worker := client(t, n, kgo.ShareGroup("workers"), kgo.ConsumeTopics("orders"))
		got := 0
		for end := time.Now().Add(30 * time.Second); got < 3 && time.Now().Before(end); {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			got += worker.PollFetches(ctx).NumRecords()
			cancel()
		}
		if got != 3 {
			t.Fatalf("the worker got %d records", got)
		}
		response := u.must("GET /v1/groups/workers", "")
		for _, want := range []string{`"type":"share","state":"Stable"`, `"memberCount":1`, `"assignment":{"orders":[0]}`, `"topic":"orders","partition":0,"committed":0,"logEnd":3`} {
			if !strings.Contains(response, want) {
				t.Errorf("%s is not in %s", want, response)
			}
		}
		u.expect("GET /v1/groups?types=share", "", 200, `"group":"workers","type":"share"`)
	})
}

// The Kafka client measures a record's delivery timeout from its timestamp, which may be years old.
func TestAPIProducesRecordsWithOldTimestamps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		for i := range 3 { // the first record of a topic is the one that has to wait
			topic := fmt.Sprintf("t%d", i)
			u.must("POST /v1/topics", `{"topic":"`+topic+`","partitions":3}`)
			if response := u.must("POST /v1/records?topic="+topic, `{"timestamp":1000000,"value":"x"}`); strings.Contains(response, "error") {
				t.Error(response)
			}
		}
	})
}
