package ui

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

// Records in an incomplete batch are not produced if the read fails. The page must report them.
func TestReplayReportsUnwrittenRecords(t *testing.T) {
	page := httptest.NewRecorder()
	r := &replayRun{
		replay:  &replay{search: &search{remaining: ranges{2: cli.OffsetRange{Start: 5, End: 9}}}, request: &v1.ReadRequest{Topic: "dead"}, into: "orders"},
		v:       &visit{r: httptest.NewRequest("POST", "/topics/dead/replay", nil), w: page},
		targets: map[string]bool{"orders": true},
	}
	if err := r.Send(&v1.ReadResponse{Record: &v1.Record{Partition: ptr(int32(2)), Offset: ptr(int64(5))}}); err != nil {
		t.Fatal(err)
	}
	if err := r.end(errors.New("the leader is away")); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"1 record not acknowledged", "record=2%3A5", "at=2%3A6-9"} {
		if !strings.Contains(page.Body.String(), text) {
			t.Errorf("%q is missing in %s", text, page.Body)
		}
	}
}

// The resume links continue after a failed record, so the page must have a retry link for each, also if it is closed early.
func TestReplayLinksEveryFailedRecord(t *testing.T) {
	for _, c := range []struct{ failuresPerBatch, batches int }{{1, 5}, {300, 2}, {replayBatch, 1}} {
		page := httptest.NewRecorder()
		r := &replayRun{
			replay: &replay{search: &search{remaining: ranges{0: cli.OffsetRange{End: 9000}}}, request: &v1.ReadRequest{Topic: "dead"}, into: "orders"},
			v:      &visit{r: httptest.NewRequest("POST", "/topics/dead/replay", nil), w: page},
		}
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
			err = r.report(response)
		}
		if err != nil {
			_ = r.end(err)
		}
		if batches != c.batches {
			t.Errorf("%+v: the replay has tried %d batches", c, batches)
		}
		for _, position := range r.failed {
			if !strings.Contains(page.Body.String(), "record="+url.QueryEscape(position)) {
				t.Fatalf("%+v: no link to %s", c, position)
			}
		}
	}
}

func TestReplayOfDeletedRecordsIsIncomplete(t *testing.T) {
	page := httptest.NewRecorder()
	r := &replayRun{
		replay: &replay{search: &search{}, request: &v1.ReadRequest{Topic: "dead"}, into: "orders", selected: map[string]bool{"0:1": true}},
		v:      &visit{r: httptest.NewRequest("POST", "/topics/dead/replay", nil), w: page},
	}
	if err := r.end(nil); err != nil || !strings.Contains(page.Body.String(), "Replay incomplete: 1 selected record not found") {
		t.Errorf("%v: %s", err, page.Body)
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
	for query, aborts := range map[string]bool{"": true, "?undecoded=previewed": false} {
		request := httptest.NewRequest("POST", "/topics/dead/replay"+query, nil)
		if err := request.ParseForm(); err != nil {
			t.Fatal(err)
		}
		r := &replayRun{replay: &replay{search: &search{}}, v: &visit{r: request}}
		err := r.Send(&v1.ReadResponse{Progress: &v1.ReadProgress{Undecoded: ptr(int64(1)), DecodeError: ptr("offset 5")}})
		if (err != nil) != aborts {
			t.Errorf("%q: %v", query, err)
		}
	}
}
