package clustertest

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestConsoleRecordPageShowsConsumeCommand(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.must("POST /v1/records?topic=orders", `{"value":"1"}`)
		u.expect("GET /topics/orders/records/0/0", "", 200, "kcat -b "+n.Addr()+" -C -t orders -p 0 -o 0 -c 1")
	})
}

func TestSearchByKeyWarnsOfText(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics", `{"topic":"orders"}`)
		u.must("POST /v1/records?topic=orders", `{"key":"42","value":"a"}`+"\n"+`{"key":"142","value":"/get?key=42"}`+"\n"+`{"key":"420","value":"b"}`)
		for _, c := range []struct {
			filter, warning string
			found           int
			inHeader        bool
		}{
			{"key==42", "", 1, false},
			{"key=420", "", 1, false},
			{`"key=42"`, "", 1, false},
			{"key=42", "also matched records that contain it as text", 2, false},
			{"status=paid", "is not a condition", 0, true},
		} {
			query := "?filter=" + url.QueryEscape(c.filter)
			resp := u.open("GET /v1/topics/orders/records"+query, http.NoBody)
			resp.Body.Close()
			if header := resp.Header.Get("Warning"); (header != "") != c.inHeader || (c.inHeader && !strings.Contains(header, c.warning)) {
				t.Errorf("%s: the header is %q", c.filter, header)
			}
			lines := u.must("GET /v1/topics/orders/records"+query+"&progress=true", "")
			if strings.Count(lines, `"offset"`) != c.found || strings.Contains(lines, "filterWarning") != (c.warning != "") {
				t.Errorf("%s: %s", c.filter, lines)
			}
			for _, from := range []string{"", "&from=0"} {
				page := u.must("GET /topics/orders"+query+from, "")
				if strings.Contains(page, "Filter: ") != (c.warning != "") || !strings.Contains(page, c.warning) || strings.Count(page, "data-open") != c.found {
					t.Errorf("%s%s: %s", c.filter, from, page)
				}
			}
		}
	})
}
