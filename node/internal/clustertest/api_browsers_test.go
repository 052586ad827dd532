package clustertest

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestOnlyAllowedOriginsCanCallTheAPI(t *testing.T) {
	t.Parallel()
	const app = "https://app.example"
	for _, allowed := range []string{"", app} {
		bubble.Test(t, func(t *testing.T) {
			_, u := startAPI(t, "admin.allowed.origins="+allowed)
			for _, origin := range []string{app, app + ".other.example", "http://app.example", "null"} {
				u.header = http.Header{"Origin": {origin}, "Sec-Fetch-Site": {"cross-site"}}
				for _, request := range []string{"OPTIONS /v1/topics", "POST /v1/topics", "POST /topics"} {
					resp := u.open(request, strings.NewReader(`{"topic":"a"}`))
					resp.Body.Close()
					want := origin == allowed && strings.Contains(request, "/v1/") // never the console
					if got := resp.Header.Get("Access-Control-Allow-Origin"); (got != "") != want || (resp.StatusCode < 300) != want {
						t.Errorf("%s from %s with %q allowed: status %d for the origin %q", request, origin, allowed, resp.StatusCode, got)
					}
				}
			}
		})
	}
}

// callGRPCWeb makes a call over HTTP/1.1, and returns the headers and the frames of its response.
func callGRPCWeb(u apiUser, procedure string, text bool, req proto.Message) (http.Header, string) {
	u.t.Helper()
	message, _ := proto.Marshal(req)
	body := append([]byte{0, 0, 0, 0, byte(len(message))}, message...)
	kind := "application/grpc-web"
	if text {
		kind += "-text"
		body = base64.StdEncoding.AppendEncode(nil, body)
	}
	u.header = http.Header{"Content-Type": {kind}}
	resp := u.open("POST "+procedure, strings.NewReader(string(body)))
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.Header.Get("Content-Type") != kind {
		u.t.Errorf("%s as %s: %s, %v, %v", procedure, kind, resp.Status, resp.Header, err)
	}
	if !text {
		return resp.Header, string(body)
	}
	var frames []byte
	for group := range slices.Chunk(body, 4) {
		frames, _ = base64.StdEncoding.AppendDecode(frames, group)
	}
	return resp.Header, string(frames)
}

func TestBrowsersConsumeWithCursorsOverGRPCWeb(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, u := startAPI(t)
		u.must("POST /v1/topics/a/records", "hello")
		for i, procedure := range []string{v1.CursorServicePollProcedure, v1.RecordServiceConsumeProcedure} {
			for _, text := range []bool{false, true} {
				req := &v1.ConsumeRequest{Group: fmt.Sprint(i, text), Topics: []string{"a"}, UntilEnd: true, Delivery: "cursor"}
				header, frames := callGRPCWeb(u, procedure, text, req)
				if !strings.Contains(frames, "hello") || !strings.Contains(frames, "grpc-status: 0") || header.Get("X-Accel-Buffering") != "no" {
					t.Errorf("%s, text %v: %v %q", procedure, text, header, frames)
				}
				if header, frames := callGRPCWeb(u, procedure, text, &v1.ConsumeRequest{}); !strings.Contains(header.Get("Grpc-Message")+frames, "group: required") {
					t.Errorf("%s without a group, text %v: %v %q", procedure, text, header, frames)
				}
			}
		}
	})
}
