package ui

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/operations"
)

func startReplay(remaining ranges, pinned url.Values) (*replayRun, *httptest.ResponseRecorder) {
	page := httptest.NewRecorder()
	v := &visit{console: &console{Options{Plans: plans.New(1, nil)}}, r: httptest.NewRequest("POST", "/topics/dead/replay", nil), w: page}
	v.claim = v.Plans.Claim(v.Plans.Issue(""), "", "")
	v.pinned = pinned
	r := &replay{scan: scan{remaining: remaining}, readRequest: &v1.ReadRequest{Topic: "dead"}, into: "orders"}
	return &replayRun{replay: r, replayCheckpoint: &replayCheckpoint{Remaining: r.formatRanges(remaining)}, v: v, targets: map[string]bool{"orders": true}}, page
}

// Records in an incomplete batch are not produced if the read fails. The replay must resume with them, however long its ranges are.
func TestReplayResumesWithUnwrittenRecords(t *testing.T) {
	remaining := ranges{}
	for p := range int32(4000) {
		remaining[p] = operations.OffsetRange{Start: 5, End: 9}
	}
	r, page := startReplay(remaining, nil)
	if err := r.Send(&v1.ReadResponse{Record: &v1.Record{Partition: ptr(int32(0)), Offset: ptr(int64(5))}}); err != nil {
		t.Fatal(err)
	}
	r.end(errors.New("the leader is away"))
	for _, text := range []string{"Replay incomplete: the leader is away", `name="at" value="0:5-9,`, `,3999:5-9"`} {
		if !strings.Contains(page.Body.String(), text) {
			t.Errorf("%q is missing in %s", text, page.Body)
		}
	}
}

// The resume links continue after a failed record, so the page must have a retry link for each, also if it is closed early.
func TestReplayLinksEveryFailedRecord(t *testing.T) {
	for _, c := range []struct{ failuresPerBatch, batches int }{{1, 5}, {300, 2}, {replayBatch, 1}} {
		r, page := startReplay(ranges{0: {End: 9000}}, nil)
		var err error
		batches := 0
		for ; batches < 5 && err == nil; batches++ {
			response := &v1.ProduceResponse{}
			for i := range replayBatch {
				r.batch = append(r.batch, &v1.Record{})
				r.positions = append(r.positions, fmt.Sprint("0:", batches*replayBatch+i))
				response.Records = append(response.Records, &v1.Acknowledgement{})
				if i < c.failuresPerBatch {
					response.Records[i].Error = &v1.Error{Message: "too large"}
				}
			}
			err = r.report(response.Records)
		}
		if err != nil {
			r.end(err)
		}
		if batches != c.batches || len(r.Failed) != batches*c.failuresPerBatch {
			t.Errorf("%+v: the replay has tried %d batches", c, batches)
		}
		for _, position := range r.Failed {
			if !regexp.MustCompile(url.QueryEscape(position) + `\b`).Match(page.Body.Bytes()) {
				t.Fatalf("%+v: no link to %s", c, position)
			}
		}
	}
}

func TestReplayOfDeletedRecordsIsIncomplete(t *testing.T) {
	r, page := startReplay(nil, url.Values{"records": {"1"}})
	r.end(nil)
	if !strings.Contains(page.Body.String(), "Replay incomplete: 1 selected record not found") {
		t.Error(page.Body)
	}
}

func TestRecordsAreReplayedIntoTopicsWithoutLetters(t *testing.T) {
	got := topicsOf(map[string]int64{"2024-01": 1, "orders": 1, "": 1, "a b": 1, ".": 1, "..": 1, strings.Repeat("x", 250): 1})
	if want := []string{"2024-01", "orders"}; !slices.Equal(got, want) {
		t.Errorf("the targets are %q, want %q", got, want)
	}
	if maybeTopic("2024-01") {
		t.Error("a header with a number or a date is taken for one that names topics")
	}
}

func TestReplayAbortsOnDecodeErrorsThatWereNotPreviewed(t *testing.T) {
	for query, aborts := range map[string]bool{"": true, "undecoded": false} {
		r, _ := startReplay(nil, url.Values{query: {"previewed"}})
		err := r.Send(&v1.ReadResponse{Progress: &v1.ReadProgress{Undecoded: ptr(int64(1)), DecodeError: ptr("offset 5")}})
		if (err != nil) != aborts {
			t.Errorf("%q: %v", query, err)
		}
	}
}

func TestReplayStopsAtWhatWasNotPreviewed(t *testing.T) {
	recordFor := func(topic string) *v1.ReadResponse {
		return &v1.ReadResponse{Record: &v1.Record{Offset: ptr(int64(5)), Headers: []*v1.Header{{Key: []byte("from"), Value: []byte(topic)}}}}
	}
	for _, m := range []*v1.ReadResponse{recordFor("uncounted"), {Progress: &v1.ReadProgress{Skipped: &v1.SkippedOffsets{Reason: "truncated"}}}} {
		r, _ := startReplay(ranges{0: {Start: 5, End: 9}}, nil)
		r.header = "from"
		_ = r.Send(m)
		err := r.Send(recordFor("orders"))
		if err == nil || len(r.batch) > 0 || !r.v.outdated || r.Remaining != "0:5-9" {
			t.Errorf("after %v: error %v, batch %v, remaining %s", m, err, r.batch, r.Remaining)
		}
	}
}

func TestReplayDoesNotResendBatchThatMayBeStored(t *testing.T) {
	for stored, want := range map[bool]string{false: "0:5-9 []", true: "0:6-9 [0:5]"} {
		r, _ := startReplay(ranges{0: {Start: 5, End: 9}}, nil)
		_ = r.Send(&v1.ReadResponse{Record: &v1.Record{Offset: ptr(int64(5))}})
		err := r.failBatch(&delivery.ProduceError{Code: kerr.RequestTimedOut, MayBeStored: stored})
		if got := fmt.Sprint(r.Remaining, " ", r.Failed); err == nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}

func TestReplayResumesAtLatestPosition(t *testing.T) {
	for _, c := range [][3]string{{"0:5-9", "0:7-9", "0:7-9"}, {"1:0-3", "0:8-9,1:0-3", "1:0-3"}, {"0:5-9", "", "0:5-9"}, {"", "0:7-9", "0:0-0"}} {
		if got := latestPosition(&replayCheckpoint{Remaining: c[0]}, c[1]); got != c[2] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}
