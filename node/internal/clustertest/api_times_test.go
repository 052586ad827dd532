package clustertest

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestTimeRangeComparesEachRecordAndSurvivesResumption(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"a","partitions":1,"configs":{"retention.ms":"-1"}}`)
		var records strings.Builder
		for i := range 1500 { // enough to be skimmed
			fmt.Fprintf(&records, `{"value":"%s","timestamp":%d}`+"\n", []string{"too-late", "too-early", "in-range"}[i%3], []int{2001, 999, 2000}[i%3])
		}
		u.must("POST /v1/records?topic=a", records.String())
		check := func(path string, want int) string {
			t.Helper()
			got := u.must("GET "+path, "")
			if n := strings.Count(got, "in-range"); n == 0 || want > 0 && n != want || strings.Contains(got, "too-") {
				t.Errorf("%s: %d records in the range, want %d; %d outside it", path, n, want, strings.Count(got, "too-"))
			}
			return got
		}
		const from, until = "1970-01-01+00:00:01", "1970-01-01+00:00:02.000Z"
		check("/v1/topics/a/records?from="+from+"&until="+until, 500)
		page := check("/topics/a?from="+from+"&to="+until, 0)
		check(html.UnescapeString(regexp.MustCompile(`/topics/a\?cursor=[^"]*`).FindString(page)), 0)
		if page := u.must("GET /topics/a?to="+until, ""); !strings.Contains(page, "0:1499") || strings.Contains(page, "too-late") {
			t.Errorf("the newest records before a time: %s", page)
		}
		u.header = map[string][]string{"Accept": {"text/event-stream"}}
		u.expect("GET /v1/topics/a/records?count=100&from="+from+"&until="+until, "", 200, `"remaining":["0:300-1500","time:1000-2001"]`)
		check("/v1/topics/a/records?ranges=0:300-1500&ranges=time:1000-2001", 400)
	})
}
