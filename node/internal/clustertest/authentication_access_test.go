package clustertest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// accessOutcome is one of the constants, or describes something unexpected.
type accessOutcome string

const (
	accessGranted         accessOutcome = "granted"
	accessUnauthenticated accessOutcome = "unauthenticated"
	accessDenied          accessOutcome = "denied"
	accessUnavailable     accessOutcome = "unavailable"
)

// accessPath tries to read protected data. If it leaves a connection, stream or consumer open, ended reports whether
// the node has closed that.
type accessPath func(*testing.T, testCredential) (outcome accessOutcome, ended func() bool)

func (f *authFixture) tlsConfig(t *testing.T, c testCredential) *tls.Config {
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	cfg.RootCAs.AppendCertsFromPEM([]byte(pem(t, "ca.pem")))
	if c.certificate != nil { // presented even if the server names other authorities
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.certificate, nil }
	}
	return cfg
}

func (f *authFixture) address(listener string) string {
	return f.node.listener(listener).Addr().String()
}

// inBackground reports whether wait has returned true.
func inBackground(wait func() bool) func() bool {
	var done atomic.Bool
	go func() { done.Store(wait()) }()
	return done.Load
}

func exchangeOn[R kmsg.Response](nc net.Conn, request kmsg.Request) (R, error) {
	response := request.ResponseKind().(R)
	_ = nc.SetDeadline(time.Now().Add(time.Minute))
	if _, err := nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		return response, err
	}
	size, err := kafkaproto.ReadFrameSize(nc, 1<<20)
	if err != nil {
		return response, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(nc, frame); err != nil {
		return response, err
	}
	return response, response.ReadFrom(frame[4:])
}

// authenticateOn runs a SASL exchange as far as it gets. The next request shows whether it has succeeded.
func authenticateOn(t *testing.T, nc net.Conn, c testCredential) {
	session, message, err := c.mechanism.Authenticate(t.Context(), "localhost:9092")
	failOn(t, err)
	_, err = exchangeOn[*kmsg.SASLHandshakeResponse](nc, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: c.mechanism.Name()})
	for done := false; err == nil && (!done || len(message) > 0); {
		response, failed := exchangeOn[*kmsg.SASLAuthenticateResponse](nc, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: message})
		if failed != nil || response.ErrorCode != 0 || done {
			return
		}
		done, message, err = session.Challenge(response.SASLAuthBytes)
	}
}

// byKafka uses one raw connection, since a client library would hide its end by reconnecting.
func (f *authFixture) byKafka(listener string) accessPath {
	return func(t *testing.T, c testCredential) (accessOutcome, func() bool) {
		raw, err := bubble.Dial(t, f.address(listener))
		failOn(t, err)
		t.Cleanup(func() { raw.Close() })
		nc := tls.Client(raw, f.tlsConfig(t, c))
		if c.mechanism != nil {
			authenticateOn(t, nc, c)
			time.Sleep(time.Millisecond) // an expired token within the clock skew gets a session for the instant of the login
		}
		fetch := func() accessOutcome {
			response, err := exchangeOn[*kmsg.FetchResponse](nc, &kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxBytes: 1 << 16, Topics: []kmsg.FetchRequestTopic{
				{Topic: "payroll", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 16}}},
			}})
			if err != nil {
				return accessUnauthenticated
			}
			switch p := response.Topics[0].Partitions[0]; {
			case strings.Contains(string(p.RecordBatches), "salaries"):
				return accessGranted
			case p.ErrorCode == kafkaproto.ErrTopicAuthorizationFailed.Num:
				return accessDenied
			default:
				return accessOutcome(fmt.Sprint("error ", p.ErrorCode))
			}
		}
		return fetch(), func() bool { return fetch() == accessUnauthenticated }
	}
}

type credentialTransport struct {
	*http.Transport
	credential testCredential
}

func (c credentialTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	c.credential.addTo(r)
	return c.Transport.RoundTrip(r)
}

func (f *authFixture) https(t *testing.T, c testCredential, http2 bool) *http.Client {
	transport := bubble.Transport(t)
	transport.TLSClientConfig = f.tlsConfig(t, c)
	transport.ForceAttemptHTTP2 = http2
	return &http.Client{Transport: credentialTransport{transport, c}}
}

func (f *authFixture) adminURL() string { return "https://" + f.node.AdminAddr() }

// sendHTTP returns the response body if access is granted. A failed TLS handshake counts as unauthenticated.
func sendHTTP(t *testing.T, c *http.Client, method, address, body string) (accessOutcome, io.Reader) {
	request, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	failOn(t, err)
	response, err := c.Do(request)
	if err != nil {
		return accessUnauthenticated, nil
	}
	t.Cleanup(func() { response.Body.Close() })
	switch response.StatusCode {
	case http.StatusOK, http.StatusNoContent:
		return accessGranted, response.Body
	case http.StatusUnauthorized:
		return accessUnauthenticated, nil
	case http.StatusForbidden:
		return accessDenied, nil
	case http.StatusServiceUnavailable:
		if response.Header.Get("Retry-After") != "" && response.Header.Get("WWW-Authenticate") == "" {
			return accessUnavailable, nil
		}
	}
	return accessOutcome(response.Status), nil
}

// followHTTP opens a stream, which must end with the reason.
func followHTTP(t *testing.T, c *http.Client, address string) (accessOutcome, func() bool) {
	outcome, body := sendHTTP(t, c, http.MethodGet, address, "")
	if outcome != accessGranted {
		return outcome, nil
	}
	return outcome, inBackground(func() bool {
		text, _ := io.ReadAll(body)
		return strings.Contains(string(text), "session ended")
	})
}

func (f *authFixture) byAPI(t *testing.T, c testCredential) (accessOutcome, func() bool) {
	return followHTTP(t, f.https(t, c, false), f.adminURL()+"/v1/topics/payroll/records?follow=true")
}

func (f *authFixture) byPath(path string) accessPath {
	return func(t *testing.T, c testCredential) (accessOutcome, func() bool) {
		outcome, _ := sendHTTP(t, f.https(t, c, false), http.MethodGet, f.adminURL()+path, "")
		return outcome, nil
	}
}

const payrollConfig = "/config/payroll-value?defaultToGlobal=true"

func (f *authFixture) bySchemaRegistry(t *testing.T, c testCredential) (accessOutcome, func() bool) {
	outcome, _ := sendHTTP(t, f.https(t, c, false), http.MethodGet, "https://"+f.node.SchemaRegistry.Addr().String()+payrollConfig, "")
	return outcome, nil
}

// byGRPC uses a bidirectional stream, whose handler waits for the client.
func (f *authFixture) byGRPC(t *testing.T, c testCredential) (accessOutcome, func() bool) {
	records := v1.NewRecordServiceClient(connect.NewClient(connecthttp.NewTransport(f.https(t, c, true), f.adminURL(), connecthttp.WithGRPC())))
	stream, err := records.Consume(t.Context())
	if err == nil {
		_ = stream.Send(&v1.ConsumeRequest{Group: rand.Text(), Topics: []string{"payroll"}, ManualCommit: true}) // Receive reports the error
		_, err = stream.Receive()
	}
	switch code := connect.CodeOf(err); {
	case err == nil:
		return accessGranted, inBackground(func() bool {
			_, err := stream.Receive()
			return connect.CodeOf(err) == connect.CodeUnauthenticated
		})
	case code == connect.CodePermissionDenied:
		return accessDenied, nil
	case code == connect.CodeUnauthenticated, (code == connect.CodeUnavailable || code == connect.CodeCanceled) && c.certificate != nil:
		// After a failed TLS handshake the client sees the alert, or a connection reset, which connect reports as canceled.
		return accessUnauthenticated, nil
	case code == connect.CodeUnavailable:
		return accessUnavailable, nil
	}
	return accessOutcome(err.Error()), nil
}

// byConsole logs in by the form if the credential is a password, and then sends only the cookie.
func (f *authFixture) byConsole(t *testing.T, c testCredential) (accessOutcome, func() bool) {
	web := f.https(t, c, true)
	if c.user != "" {
		web = f.https(t, testCredential{}, true)
		web.Jar, _ = cookiejar.New(nil)
		response, err := web.PostForm(f.adminURL()+"/login", url.Values{"user": {c.user}, "password": {c.password}, "to": {"/console.css"}})
		failOn(t, err)
		response.Body.Close()
	}
	page := func() accessOutcome {
		outcome, _ := sendHTTP(t, web, http.MethodGet, f.adminURL()+"/topics/payroll/records/0/0", "")
		return outcome
	}
	if outcome := page(); outcome != accessGranted {
		return outcome, nil
	}
	outcome, ended := followHTTP(t, web, f.adminURL()+"/topics/payroll/stream?follow=1")
	return outcome, func() bool { return ended() && page() == accessUnauthenticated }
}

// byRESTProxy leaves a consumer in a group, and makes no further request for it.
func (f *authFixture) byRESTProxy(t *testing.T, c testCredential) (accessOutcome, func() bool) {
	web := f.https(t, c, false)
	group := rand.Text()
	for _, call := range [][3]string{
		{http.MethodGet, "/topics/payroll"},
		{http.MethodPost, "/consumers/" + group, `{"name":"one"}`},
		{http.MethodPost, "/consumers/" + group + "/instances/one/subscription", `{"topics":["payroll"]}`},
	} {
		if outcome, _ := sendHTTP(t, web, call[0], "https://"+f.node.RESTProxy.Addr().String()+call[1], call[2]); outcome != accessGranted {
			return outcome, nil
		}
	}
	hasMembers := func(count int) bool {
		groups, err := f.admin.DescribeGroups(t.Context(), group)
		return err == nil && len(groups[group].Members) == count
	}
	if !becomesTrue(func() bool { return hasMembers(1) }) {
		return "the consumer did not join its group", nil
	}
	return accessGranted, func() bool { return hasMembers(0) }
}

func becomesTrue(condition func() bool) bool {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if condition() {
			return true
		}
	}
	return false
}
