package clustertest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"google.golang.org/protobuf/encoding/protowire"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// startJobs starts a node whose topic jobs has some records of 100 bytes in each partition.
func startJobs(t *testing.T, partitions, records int) apiUser {
	t.Helper()
	_, u := startAPI(t, "group.initial.rebalance.delay.ms=0")
	u.must("POST /v1/topics", fmt.Sprintf(`{"topic":"jobs","partitions":%d}`, partitions))
	for p := range partitions {
		addJobs(u, p, records)
	}
	return u
}

func addJobs(u apiUser, partition, records int) {
	for ; records > 0; records -= 1000 {
		list := strings.Repeat(`,{"value":"`+strings.Repeat("x", 100)+`"}`, min(records, 1000))[1:]
		u.must(fmt.Sprintf("POST /v1/batches?topic=jobs&partition=%d", partition), `{"records":[`+list+`]}`)
	}
}

// expectOffsets checks the offsets of the group workers, by partition.
func expectOffsets(u apiUser, want ...int64) {
	u.t.Helper()
	time.Sleep(time.Second)
	var got []int64
	for _, match := range regexp.MustCompile(`"committed":(\d+)`).FindAllStringSubmatch(u.must("GET /v1/groups/workers", ""), -1) {
		offset, _ := strconv.ParseInt(match[1], 10, 64)
		got = append(got, offset)
	}
	if !slices.Equal(got, want) {
		u.t.Errorf("the group's offsets are %v, want %v", got, want)
	}
}

func recordService(u apiUser) v1.RecordServiceClient {
	client := overHTTP2(u.t)
	client.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 256 << 10}
	return v1.NewRecordServiceClient(connect.NewClient(connecthttp.NewTransport(client, "http://"+u.address, connecthttp.WithGRPC())))
}

// worker is a gRPC member of the group workers. It receives only on demand.
type worker struct {
	t         *testing.T
	stream    v1.RecordServiceConsumeClientStream
	responses chan *v1.ConsumeResponse
	err       error // valid once responses is closed
}

func startWorker(u apiUser, req *v1.ConsumeRequest) *worker {
	u.t.Helper()
	ctx := u.t.Context()
	stream, err := recordService(u).Consume(ctx)
	if err != nil {
		u.t.Fatal(err)
	}
	w := &worker{t: u.t, stream: stream, responses: make(chan *v1.ConsumeResponse)}
	req.Group = "workers"
	req.Topics = []string{"jobs"}
	w.send(req)
	go func() {
		defer close(w.responses)
		for {
			var m *v1.ConsumeResponse
			if m, w.err = stream.Receive(); w.err != nil {
				return
			}
			select {
			case w.responses <- m:
			case <-ctx.Done():
			}
		}
	}()
	return w
}

func (w *worker) send(req *v1.ConsumeRequest) {
	w.t.Helper()
	if err := w.stream.Send(req); err != nil {
		w.t.Fatal(err)
	}
}

// received is what a worker has got until its stream was quiet or ended.
type received struct {
	records []*v1.Record
	cursor  string // the last
	others  []*v1.ConsumeResponse
}

func (w *worker) receive(quiet time.Duration) (got received) {
	for {
		select {
		case m := <-w.responses:
			switch {
			case m == nil:
				return got
			case m.Record != nil:
				got.records = append(got.records, m.Record)
			case m.Cursor != nil:
				got.cursor = *m.Cursor
			default:
				got.others = append(got.others, m)
			}
		case <-time.After(quiet):
			return got
		}
	}
}

func (w *worker) expectEnd(name string, retriable bool) {
	w.t.Helper()
	w.receive(time.Hour)
	if detail := rpc.DetailOf(rpc.Error(w.err)); detail.Name != name || detail.Retriable != retriable {
		w.t.Errorf("the stream ended with %v, want %s", detail, name)
	}
}

func (r received) expect(t *testing.T, first int64, count int) {
	t.Helper()
	if len(r.records) != count || count > 0 && r.records[0].GetOffset() != first {
		t.Fatalf("got %d records, want %d from %d; the first are %v", len(r.records), count, first, r.records[:min(len(r.records), 1)])
	}
}

func (r received) find(field func(*v1.ConsumeResponse) *v1.PartitionOffsets) (offsets []*v1.CommitOffset) {
	for _, m := range r.others {
		offsets = append(offsets, field(m).GetOffsets()...)
	}
	return offsets
}

func TestAcknowledgedConsumeCommitsOnlyAcknowledgedRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 25)
		w := startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged", Window: 10, AckTimeoutSeconds: 20})
		got := w.receive(5 * time.Second)
		got.expect(t, 0, 10)
		expectOffsets(u, 0)
		w.send(&v1.ConsumeRequest{Cursor: got.cursor})
		got = w.receive(5 * time.Second)
		got.expect(t, 10, 10)
		if committed := got.find((*v1.ConsumeResponse).GetCommitted); len(committed) != 1 || committed[0].Offset != 10 {
			t.Errorf("committed: %v", committed)
		}
		w.send(&v1.ConsumeRequest{Commit: []*v1.CommitOffset{{Topic: "jobs", Offset: 13}}})
		w.expectEnd("REQUEST_TIMED_OUT", true)
		expectOffsets(u, 13)

		w = startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged", UntilEnd: true})
		got = w.receive(5 * time.Second)
		got.expect(t, 13, 12)
		w.send(&v1.ConsumeRequest{Cursor: got.cursor})
		if got = w.receive(time.Hour); !errors.Is(w.err, io.EOF) || len(got.find((*v1.ConsumeResponse).GetCommitted)) != 1 {
			t.Errorf("at the end: %+v, %v", got, w.err)
		}
		expectOffsets(u, 25)
	})
}

func TestClientThatStopsReadingLosesItsPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 5000)
		startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged", Window: 5000, AckTimeoutSeconds: 10, InstanceId: "one"})
		time.Sleep(5 * time.Second)
		startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged"}).receive(20*time.Second).expect(t, 0, 500)
	})
}

func TestConsumeHandsPartitionsOver(t *testing.T) {
	for name, req := range map[string]func() *v1.ConsumeRequest{
		"acknowledged": func() *v1.ConsumeRequest { return &v1.ConsumeRequest{Delivery: "acknowledged"} },
		"manual":       func() *v1.ConsumeRequest { return &v1.ConsumeRequest{ManualCommit: true} },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				u := startJobs(t, 2, 10)
				commit := func(offset int64) *v1.ConsumeRequest {
					return &v1.ConsumeRequest{Commit: []*v1.CommitOffset{{Topic: "jobs", Offset: offset}, {Topic: "jobs", Partition: 1, Offset: offset}}}
				}
				first := startWorker(u, req())
				first.receive(3*time.Second).expect(t, 0, 20)
				second := startWorker(u, req())
				second.receive(7*time.Second).expect(t, 0, 0)
				first.send(commit(10))
				time.Sleep(10 * time.Second)
				got := first.receive(time.Second)
				revoking, revoked := got.find((*v1.ConsumeResponse).GetRevoking), got.find((*v1.ConsumeResponse).GetRevoked)
				if name == "manual" && len(got.others) > 0 || name != "manual" && (len(revoking) != 1 || len(revoked) != 1 || revoked[0].Offset != 10) {
					t.Errorf("the first member got %v", got.others)
				}
				addJobs(u, 0, 5)
				addJobs(u, 1, 5)
				kept := first.receive(3 * time.Second)
				kept.expect(t, 10, 5)
				second.receive(3*time.Second).expect(t, 10, 5)
				want := []int64{10, 10}
				want[kept.records[0].GetPartition()] = 12
				late := commit(12)
				if name == "acknowledged" { // it rejects an offset that the stream has not reached
					late.Commit[1-kept.records[0].GetPartition()].Offset = 10
				}
				first.send(late)
				first.send(commit(3))
				expectOffsets(u, want...)
			})
		})
	}
}

func TestManualCommitDoesNotRequireCommits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 5000)
		startWorker(u, &v1.ConsumeRequest{ManualCommit: true}).receive(5*time.Second).expect(t, 0, 5000)
		expectOffsets(u, 0)
	})
}

func TestConsumeNeedsDeliveryMode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 1)
		for _, text := range []string{"delivery: required", "acknowledged", "cursor", "at-most-once", "manualCommit"} {
			u.expect("POST /v1/groups/workers/records?topics=jobs&untilEnd=true", "", 400, text)
		}
		startWorker(u, &v1.ConsumeRequest{}).expectEnd("INVALID_REQUEST", false)
		u.expect("GET /v1/groups/workers", "", 404, "GROUP_ID_NOT_FOUND")
	})
}

func TestAtMostOnceCommitsFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 5000)
		w := startWorker(u, &v1.ConsumeRequest{Delivery: "at-most-once", Count: 4000})
		<-w.responses
		if got := u.must("GET /v1/groups/workers", ""); strings.Contains(got, `"committed":0`) {
			t.Errorf("after the first record: %s", got)
		}
		w.receive(time.Hour).expect(t, 1, 3999)
		startWorker(u, &v1.ConsumeRequest{Delivery: "at-most-once"}).receive(10*time.Second).expect(t, 4000, 1000)
		expectOffsets(u, 5000)
	})
}

func TestConsumeReportsMissingRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 1)
		u.must("POST /v1/groups/workers/records?topics=jobs&untilEnd=true&delivery=at-most-once", "")
		trim := func(offset int) {
			addJobs(u, 0, 10)
			u.must("POST /v1/topics/jobs/records:delete", fmt.Sprintf(`{"offsets":{"0":%d}}`, offset))
		}
		trim(5)
		startWorker(u, &v1.ConsumeRequest{Delivery: "at-most-once"}).expectEnd("OFFSET_OUT_OF_RANGE", true)
		expectOffsets(u, 5)

		trim(15)
		lines := strings.Split(strings.TrimSpace(u.must("POST /v1/groups/workers/records?topics=jobs&untilEnd=true&delivery=at-most-once", "")), "\n")
		if len(lines) != 7 || !strings.Contains(lines[6], "offsets 5 to 14 were deleted") {
			t.Errorf("a stream with an end: %.200q", lines)
		}
		u.expect("GET /v1/topics/jobs/records?ranges=0:3-16", "", 200, "offsets 3 to 14 were deleted")

		trim(25)
		w := startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged", From: "latest"})
		got := w.receive(5 * time.Second)
		if got.expect(t, 25, 6); !slices.ContainsFunc(got.others, func(m *v1.ConsumeResponse) bool { return m.Skipped.GetFrom() == 21 && m.Skipped.GetTo() == 25 }) {
			t.Errorf("no skipped message in %v", got.others)
		}
		expectOffsets(u, 21)

		u.must("DELETE /v1/topics/jobs", "")
		u.must("POST /v1/topics", `{"topic":"jobs"}`)
		addJobs(u, 0, 40)
		w.expectEnd("OFFSET_OUT_OF_RANGE", true)
		startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged", From: "latest"}).receive(5*time.Second).expect(t, 0, 40)
	})
}

func TestReadReportsRecordsThatAreDeletedMeanwhile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 30_000)
		stream, err := recordService(u).Read(t.Context(), &v1.ReadRequest{Topic: "jobs"})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		u.must("POST /v1/topics/jobs/records:delete", `{"offsets":{"0":29000}}`)
		var accounted int64
		for err == nil {
			var m *v1.ReadResponse
			if m, err = stream.Receive(); m.GetRecord() != nil {
				accounted++
			}
			gap := m.GetProgress().GetSkipped()
			accounted += gap.GetTo() - gap.GetFrom()
		}
		if connect.CodeOf(err) != connect.CodeOutOfRange || accounted != 30_000 {
			t.Errorf("%d offsets were sent or reported; the stream ended with %v", accounted, err)
		}
	})
}

// fetchWithCursor returns the offsets and the last cursor of a response.
func fetchWithCursor(u apiUser, query string) (offsets []int64, cursor string) {
	u.t.Helper()
	for line := range strings.Lines(u.must("POST /v1/groups/workers/records?topics=jobs&delivery=cursor&"+query, "")) {
		var m struct {
			Offset *int64
			Cursor string
			Error  any
		}
		if err := json.Unmarshal([]byte(line), &m); err != nil || m.Error != nil {
			u.t.Fatalf("%s: %v", line, err)
		}
		if m.Offset != nil {
			offsets = append(offsets, *m.Offset)
		}
		cursor = m.Cursor
	}
	if cursor == "" {
		u.t.Fatal("the last line is no cursor")
	}
	return offsets, cursor
}

func TestCursorConfirmsThePreviousResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 25)
		offsets, first := fetchWithCursor(u, "window=10")
		if len(offsets) != 10 {
			t.Fatal(offsets)
		}
		expectOffsets(u, 0)
		var cursor string
		for range 2 { // the first response is lost
			if offsets, cursor = fetchWithCursor(u, "window=10&cursor="+first); len(offsets) != 10 || offsets[0] != 10 {
				t.Fatal(offsets)
			}
			expectOffsets(u, 10)
		}
		u.expect("POST /v1/groups/other/records?topics=jobs&cursor="+cursor, "", 400, "another group")

		events := apiUser{t: t, address: u.address, header: http.Header{"Accept": {"text/event-stream"}, "Last-Event-Id": {cursor}}}
		text := events.must("POST /v1/groups/workers/records?topics=jobs&cursor="+first, "")
		ids := regexp.MustCompile(`(?m)^id: (\S+)\nevent: cursor\ndata: `).FindAllStringSubmatch(text, -1)
		if strings.Count(text, `"value"`) != 5 || len(ids) == 0 {
			t.Fatal(text)
		}
		expectOffsets(u, 20)
		if offsets, _ = fetchWithCursor(u, "untilEnd=true&cursor="+ids[len(ids)-1][1]); len(offsets) > 0 {
			t.Error(offsets)
		}
		fetchWithCursor(u, "untilEnd=true&cursor="+first) // an old cursor moves nothing backwards
		expectOffsets(u, 25)
		u.expect("GET /v1/groups/workers", "", 200, `"state":"Empty"`)
	})
}

// Clients that are between two requests most of the time must still agree on an assignment, and then keep it.
func TestCursorClientsShareAGroup(t *testing.T) {
	for _, assignor := range []string{"cooperative-sticky", "range"} {
		t.Run(assignor, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				u := startJobs(t, 6, 1000)
				record := regexp.MustCompile(`"partition":\d+,"offset":\d+,"leaderEpoch"`)
				var mu sync.Mutex
				seen := map[string]int{}
				var clients sync.WaitGroup
				end := time.Now().Add(90 * time.Second)
				for i := range 3 {
					clients.Go(func() {
						time.Sleep(time.Duration(i) * 7 * time.Second)
						for cursor := ""; time.Now().Before(end); time.Sleep(time.Duration(700+300*i) * time.Millisecond) {
							began := time.Now()
							response := u.must("POST /v1/groups/workers/records?topics=jobs&delivery=cursor&window=10&assignor="+assignor+"&cursor="+cursor, "")
							cursors := regexp.MustCompile(`"cursor":"(.*)"`).FindAllStringSubmatch(response, -1)
							cursor = cursors[len(cursors)-1][1]
							if time.Until(end) < 50*time.Second && (strings.Contains(response, `"revok`) || time.Since(began) > 100*time.Millisecond) {
								t.Errorf("client %d still takes part in rebalances: %.300s", i, response)
								return
							}
							mu.Lock()
							for _, position := range record.FindAllString(response, -1) {
								if seen[position]++; seen[position] == 2 {
									t.Errorf("delivered twice: %s", position)
								}
							}
							mu.Unlock()
						}
					})
				}
				clients.Wait()
				if described := u.must("GET /v1/groups/workers", ""); len(seen) < 1500 || !strings.Contains(described, `"state":"Stable"`) {
					t.Errorf("%d records were delivered; %.300s", len(seen), described)
				}
			})
		})
	}
}

func TestThrottledMemberKeepsItsSession(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 8000)
		u.must("PATCH /v1/quotas", `{"defaultClientId":true,"set":{"consumer_byte_rate":20000}}`)
		response := u.must("POST /v1/groups/workers/records?topics=jobs&delivery=cursor&window=1&ackTimeoutSeconds=6", "")
		for range 3 { // each request fetches much more than its window
			cursors := regexp.MustCompile(`"cursor":"(.*)"`).FindAllStringSubmatch(response, -1)
			response = u.must("POST /v1/groups/workers/records?topics=jobs&window=1&ackTimeoutSeconds=6&cursor="+cursors[len(cursors)-1][1], "")
			if strings.Contains(response, "revoked") || !strings.Contains(response, `"value"`) {
				t.Fatal(response)
			}
		}
	})
}

func TestCursorClientSeesNewPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 1)
		_, cursor := fetchWithCursor(u, "")
		u.must("PATCH /v1/topics/jobs", `{"partitions":2}`)
		addJobs(u, 1, 3)
		if offsets, _ := fetchWithCursor(u, "untilEnd=true&cursor="+cursor); len(offsets) != 3 {
			t.Error(offsets)
		}
	})
}

func TestInvalidConsumeRequestsAreRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		u := startJobs(t, 1, 1)
		for query, text := range map[string]string{
			"delivery=exactly-once":               "unknown delivery",
			"delivery=acknowledged":               "request body that stays open",
			"delivery=cursor&manualCommit=true":   "cannot be used with manualCommit",
			"delivery=cursor&window=-1":           "window: expected",
			"delivery=cursor&ackTimeoutSeconds=1": "ackTimeoutSeconds: expected",
			"manualCommit=true&window=10":         "needs a delivery",
			"cursor=abc":                          "malformed",
			"delivery=cursor&from=7":              "a group starts at its committed offsets",
		} {
			u.expect("POST /v1/groups/workers/records?topics=jobs&"+query, "", 400, text)
		}
		w := startWorker(u, &v1.ConsumeRequest{Delivery: "acknowledged"})
		w.receive(5 * time.Second)
		w.send(&v1.ConsumeRequest{Commit: []*v1.CommitOffset{{Topic: "jobs", Offset: 2}}})
		w.expectEnd("INVALID_REQUEST", false)
		expectOffsets(u, 0)
		newer := &v1.ConsumeRequest{}
		newer.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1))
		startWorker(u, newer).expectEnd("INVALID_REQUEST", false)
	})
}
