package rawconn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func frame(correlation uint32, body []byte) []byte {
	header := binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))
	return append(binary.BigEndian.AppendUint32(header, correlation), body...)
}

func receiving(stream []byte, reuse bool) *Conn {
	return New(iotest.HalfReader(bytes.NewReader(stream)), io.Discard, Options{MaxResponseBytes: 1 << 26, ReuseBuffer: reuse})
}

func TestConsecutiveResponses(t *testing.T) {
	tokens := [][]byte{bytes.Repeat([]byte("a"), 300_000), []byte("b"), bytes.Repeat([]byte("c"), 70_000)}
	var stream []byte
	for i, token := range tokens {
		resp := kmsg.SASLAuthenticateResponse{Version: 2, SASLAuthBytes: token}
		stream = append(stream, frame(uint32(i+1), resp.AppendTo([]byte{0}))...) // a flexible header without tags
	}
	for _, reuse := range []bool{false, true} {
		c := receiving(stream, reuse)
		var kept [][]byte
		for i, want := range tokens {
			var resp kmsg.SASLAuthenticateResponse
			if err := c.RoundTrip(&kmsg.SASLAuthenticateRequest{Version: 2}, &resp); err != nil || !bytes.Equal(resp.SASLAuthBytes, want) {
				t.Fatalf("reuse %v, response %d: %d bytes, %v; want %d bytes", reuse, i, len(resp.SASLAuthBytes), err, len(want))
			}
			kept = append(kept, resp.SASLAuthBytes)
		}
		if intact := slices.EqualFunc(kept, tokens, bytes.Equal); intact == reuse {
			t.Errorf("reuse %v: earlier responses intact: %v", reuse, intact)
		}
	}
}

func TestUnsupportedApiVersionsIsReadAsVersionZero(t *testing.T) {
	rejection := kmsg.ApiVersionsResponse{ErrorCode: kerr.UnsupportedVersion.Code, ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: 18, MaxVersion: 2}}}
	var resp kmsg.ApiVersionsResponse
	err := receiving(frame(1, rejection.AppendTo(nil)), false).RoundTrip(&kmsg.ApiVersionsRequest{Version: 3}, &resp)
	if err != nil || len(resp.ApiKeys) != 1 || resp.ApiKeys[0].MaxVersion != 2 {
		t.Errorf("got %+v, %v; want the versions of the rejection", resp, err)
	}
}

func TestInvalidResponses(t *testing.T) {
	for name, c := range map[string]struct{ stream, reason string }{
		"nothing":           {"", ""},
		"part of a header":  {"\x00\x00", ""},
		"part of a body":    {"\x03\x00\x00\x00\x00\x00\x00\x01abc", ""},
		"HTTP":              {"HTTP/1.1 400 Bad Request", "invalid response size"},
		"negative size":     {"\xff\xff\xff\xff", "invalid response size"},
		"no correlation id": {"\x00\x00\x00\x03abc", "invalid response size"},
		"another request":   {"\x00\x00\x01\x00\x00\x00\x00\x02", "correlation id 2"},
		"malformed body":    {string(frame(1, []byte{1})), "cannot decode"},
	} {
		conn := receiving([]byte(c.stream), false)
		err := conn.RoundTrip(&kmsg.MetadataRequest{}, &kmsg.MetadataResponse{})
		if c.reason == "" && !errors.Is(err, ErrClosed) {
			t.Errorf("%s: %v, want ErrClosed", name, err)
		}
		if own, ok := errors.AsType[*ProtocolError](err); c.reason != "" && (!ok || !strings.Contains(own.Reason, c.reason)) {
			t.Errorf("%s: %v, want a ProtocolError with %q", name, err, c.reason)
		}
		if got := conn.Received(); !strings.HasPrefix(c.stream, string(got)) || len(got) < min(4, len(c.stream)) || cap(got) > 1<<20 {
			t.Errorf("%s: received %q in a buffer of %d bytes, want the start of the stream in a small buffer", name, got, cap(got))
		}
	}
}
