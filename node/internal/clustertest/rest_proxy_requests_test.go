package clustertest

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestRESTProxyServesRootAndBrokers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startRESTProxy(t)
		u.expect("GET /", "", 200, `{}`)
		u.expect("GET /brokers", "", 200, `{"brokers":[1]}`)
		u.expect("GET /v3/clusters", "", 404, `"error_code":404`)
		resp := u.open("PUT /topics/t", http.NoBody)
		defer resp.Body.Close()
		if allow := resp.Header.Get("Allow"); resp.StatusCode != http.StatusMethodNotAllowed || allow != "GET, POST" {
			t.Errorf("PUT: status %d, Allow: %s", resp.StatusCode, allow)
		}
	})
}

func TestRESTProxyRejectsProduceRequestsByName(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u := startRESTProxy(t)
		for _, c := range []struct {
			path, body string
			status     int
			want       string
		}{
			{"", `{"records":[{"value":1}],"acks":0}`, 422, "Unrecognized field: acks"},
			{"", `{"records":[{"vaule":1}]}`, 422, "Unrecognized field: vaule"},
			{"", `{"records":[{"value":1},null]}`, 422, "records[1] is null"},
			{"", `{"records":[{"value":1}]} {"records":[{"value":2}]}`, 400, "data follows"},
			{"", "{\"records\":[{\"value\":\"K\xf6ln\"}]}", 400, "UTF-8"},
			{"", `{"records":[{"value":1}],"value_schema_id":1}`, 422, "has no schemas"},
			{"", `{"records":[{"partition":1.5}]}`, 400, "records[0].partition"},
			{"", `{"records":[{"partition":4294967296}]}`, 400, "records[0].partition"},
			{"", `{"records":{}}`, 400, "the field records cannot be an object"},
			{"", `{"records":[{"timestamp":-1}]}`, 422, "records[0].timestamp"},
			{"", `{"records":[{"headers":[{"name":"a"}]}]}`, 422, "Unrecognized field: name"},
			{"", `{"records":[{"headers":[{"value":"YQ=="}]}]}`, 422, "records[0].headers[0].key"},
			{"", `{"records":[{"headers":[{"key":"a","value":"?"}]}]}`, 400, "not base64"},
			{"", `{"records":[{"headers":[` + strings.Repeat("{},", 200_000) + `{}]}]}`, 413, "elements"},
			{"/partitions/0", `{"records":[{"partition":1}]}`, 422, "differs from partition 0"},
			{"?async=true", `{"records":[{"value":1}]}`, 422, "async"},
			{"?acks=0", `{"records":[{"value":1}]}`, 400, "query parameter: acks"},
		} {
			u.expect("POST /topics/t"+c.path, c.body, c.status, c.want)
		}
		u.expect("GET /topics", "", 200, "[]")
		u.expect("GET /topics", `{"internal":true}`, 422, "Unrecognized field: internal")
	})
}

func TestRESTProxyStoresReserializedJSONWithHeadersAndTimestamp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, u := startRESTProxy(t)
		u.must("POST /topics/t?async=false", `{"records":[{"key":"M\u00fcller\/1","value":[1.50, 1e2],"partition":"0","timestamp":"1000",
			"headers":[{"key":"trace","value":"YWI"}]}]}`)
		stored := apiUser{t: t, address: n.AdminAddr()}.must("GET /v1/topics/t/records", "")
		for _, want := range []string{`"key":"\"Müller/1\""`, `"value":"[1.5,100.0]"`, `{"key":"trace","value":"ab"}`, `"timestamp":1000`} {
			if !strings.Contains(stored, want) {
				t.Errorf("%s is not in %s", want, stored)
			}
		}
	})
}

func TestRESTProxyReportsFailedRecordsSeparately(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, u, _ := startProxyTopic(t, 1)
		var result struct {
			Offsets []struct {
				Offset      *int64
				Code        int   `json:"error_code"`
				MayBeStored *bool `json:"may_be_stored"`
			}
		}
		response := u.must("POST /topics/t", `{"records":[{"value":1},{"value":"`+strings.Repeat("x", 2<<20)+`"},{"partition":9},{"value":2}]}`)
		if err := json.Unmarshal([]byte(response), &result); err != nil || len(result.Offsets) != 4 {
			t.Fatalf("%v: %s", err, response)
		}
		for i, o := range result.Offsets {
			stored := o.Offset != nil && o.Code == 0 && o.MayBeStored == nil
			rejected := o.Offset == nil && o.Code == 50002 && o.MayBeStored != nil && !*o.MayBeStored
			if want := i == 0 || i == 3; stored != want || rejected == want {
				t.Errorf("record %d in %s", i, response)
			}
		}
	})
}
