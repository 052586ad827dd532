package interbroker

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestConnectionAuthenticatesBeforeFirstRequest(t *testing.T) {
	login := func(n *nodeConn, mechanisms int16) (sent []string) {
		req, _ := n.next()
		n.respond(req, &kmsg.ApiVersionsResponse{ApiKeys: append([]kmsg.ApiVersionsResponseApiKey{{ApiKey: 17, MaxVersion: 1}, {ApiKey: 36, MaxVersion: 2}}, serves...)})
		for {
			req, ok := n.next()
			if !ok {
				return sent
			}
			body := kmsg.RequestForKey(req.Key)
			body.SetVersion(req.Version)
			_ = body.ReadFrom(req.body)
			switch body := body.(type) {
			case *kmsg.SASLHandshakeRequest:
				sent = append(sent, body.Mechanism)
				n.respond(req, &kmsg.SASLHandshakeResponse{ErrorCode: mechanisms})
			case *kmsg.SASLAuthenticateRequest:
				sent = append(sent, string(body.SASLAuthBytes))
				n.respond(req, &kmsg.SASLAuthenticateResponse{SASLAuthBytes: []byte("answer to " + string(body.SASLAuthBytes))})
			default:
				sent = append(sent, "request")
				n.respond(req, echoOf(req))
			}
		}
	}
	for _, c := range []struct {
		rejectCode int16
		optional   bool
		want       string
	}{{0, false, "M first second request"}, {33, true, "M request"}, {33, false, "M"}} {
		sent := make(chan []string, 1)
		r := newRig(t, func(o *Options) {
			o.Login = &Login{Mechanism: "M", Optional: c.optional, Exchange: func(send func([]byte) ([]byte, error)) error {
				for _, message := range []string{"first", "second"} {
					if resp, err := send([]byte(message)); err != nil || string(resp) != "answer to "+message {
						return fmt.Errorf("%q, %v", resp, err)
					}
				}
				return nil
			}}
		}, func(n *nodeConn) { sent <- login(n, c.rejectCode) })
		err := r.query("t")
		r.Close()
		if got := strings.Join(<-sent, " "); got != c.want || errors.Is(err, ErrLogin) != (c.want == "M") {
			t.Errorf("the node got %q, want %q; %v", got, c.want, err)
		}
	}
}

// The proof in a SASL response is checked after later responses have been read.
func TestSASLResponsesOutliveTheirBuffers(t *testing.T) {
	responses := make([]kmsg.SASLAuthenticateResponse, 10)
	client, server := net.Pipe()
	defer client.Close()
	go func() {
		defer server.Close()
		for i := range responses {
			sent := kmsg.SASLAuthenticateResponse{SASLAuthBytes: []byte{byte(i)}}
			frame := sent.AppendTo([]byte{0, 0, 0, 0, 0, 0, 0, byte(i + 1)})
			frame[3] = byte(len(frame) - 4)
			_, _ = server.Read(make([]byte, 1024))
			_, _ = server.Write(frame)
		}
	}()
	raw := newHandshakeConn(client, "test")
	for i := range responses {
		if err := roundTrip(raw, kmsg.NewPtrSASLAuthenticateRequest(), &responses[i]); err != nil {
			t.Fatal(err)
		}
	}
	for i, r := range responses {
		if r.SASLAuthBytes[0] != byte(i) {
			t.Fatalf("response %d has the bytes of response %d", i, r.SASLAuthBytes[0])
		}
	}
}
