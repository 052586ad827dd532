package clustertest

import (
	"bufio"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// eventSource is a browser's EventSource whose connection breaks after each record.
type eventSource struct {
	u        apiUser
	path, id string
	values   []string
	text     string // all that it has received
}

var valueField = regexp.MustCompile(`"value":"([^"]*)"`)

// connect reads up to a record or a progress event, and returns the status.
func (s *eventSource) connect() int {
	s.u.header = http.Header{"Accept": {"text/event-stream"}, "Last-Event-Id": {s.id}}
	resp := s.u.open("GET "+s.path, http.NoBody)
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		line := lines.Text()
		s.text += line
		if id, ok := strings.CutPrefix(line, "id: "); ok {
			s.id = id
		}
		for _, value := range valueField.FindAllStringSubmatch(line, -1) {
			s.values = append(s.values, value[1])
		}
		if strings.HasPrefix(line, "data: ") {
			break
		}
	}
	return resp.StatusCode
}

func (s *eventSource) expect(values string, status int) {
	s.u.t.Helper()
	for range 8 {
		s.connect()
	}
	last := s.connect()
	if got := strings.Join(slices.Sorted(slices.Values(s.values)), " "); got != values || last != status {
		s.u.t.Errorf("%s: got %q and then status %d, want %q and %d", s.path, got, last, values, status)
	}
	s.values = nil
}

func TestEventSourceGetsEachRecordOnceAcrossReconnects(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"a","partitions":2}`)
		put := func(partition int, values ...string) {
			for _, value := range values {
				u.must(fmt.Sprint("POST /v1/topics/a/records?partition=", partition), value)
			}
		}
		put(0, "a", "b", "c")
		put(1, "d")
		for path, want := range map[string]string{
			"records": "a b c d", "batches": "a b c d", "records?from=-1": "c d", "records?partitions=0&count=2": "a b", "records?filter=-b&until=now": "a c d",
			"records?ranges=0:1-&follow=true&count=2": "b c",
		} {
			(&eventSource{u: u, path: "/v1/topics/a/" + path}).expect(want, http.StatusNoContent)
		}

		tail := &eventSource{u: u, path: "/v1/topics/a/records?from=latest&follow=true"}
		tail.connect()
		u.must("PATCH /v1/topics/a", `{"partitions":3}`)
		put(2, "e", "f")
		put(1, "deleted", "g")
		u.must("POST /v1/topics/a/records:delete", `{"offsets":{"1":2}}`)
		tail.expect("e f g", http.StatusOK)
		if n := strings.Count(tail.text, `"reason":"deleted"`); n != 1 {
			t.Errorf("the gap was reported %d times", n)
		}
		u.expect("GET "+tail.path+"&cursor="+tail.id[1:], "", 400, "malformed")
		u.must("DELETE /v1/topics/a", "")
		u.must("POST /v1/topics", `{"topic":"a","partitions":3}`)
		u.expect("GET "+tail.path+"&cursor="+tail.id, "", 400, "created again")
	})
}

func TestResumedReadRemembersAGap(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/records?topic=a", strings.Repeat(`{"value":"v"}`+"\n", 3))
		const request = "GET /v1/topics/a/records?progress=true&cursor="
		first := regexp.MustCompile(`"cursor":"([^"]*)"`)
		cursor := first.FindStringSubmatch(u.must(request, ""))[1]
		u.must("POST /v1/topics/a/records:delete", `{"offsets":{"0":1}}`)
		cursor = first.FindStringSubmatch(u.must(request+cursor, ""))[1] // the connection breaks before the gap is reported
		u.expect(request+cursor, "", 200, `"incomplete":true`)
		u.expect(request+cursor, "", 200, "OFFSET_OUT_OF_RANGE")
	})
}

func TestExportWithProgressShowsWhetherItIsComplete(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/records?topic=a", strings.Repeat(`{"value":"v"}`+"\n", 3))
		for _, kind := range []string{"records", "batches"} {
			if plain := u.must("GET /v1/topics/a/"+kind, ""); strings.Contains(plain, "progress") {
				t.Errorf("progress lines without a request for them: %s", plain)
			}
			lines := slices.Collect(strings.Lines(u.must("GET /v1/topics/a/"+kind+"?progress=true", "")))
			for n := 1; n <= len(lines); n++ {
				_, got := u.call("POST /v1/"+kind+"?topic=copy", strings.Join(lines[:n], ""))
				if cut := n < len(lines); strings.Contains(got, "export is incomplete") != cut || strings.Contains(got, "error") != cut {
					t.Errorf("importing %d lines of %q: %s", n, lines, got)
				}
			}
		}
	})
}
