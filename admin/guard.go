package admin

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
)

// guard finds out who makes a request of the API. Calls refuse a request that has no user, each in the way of its protocol.
type guard struct {
	login     func(*http.Request) (rpc.User, error)
	knownHost func(name string) bool
	refused   func(reason string)
	origins   http.CrossOriginProtection
	next      http.Handler
}

// ServeHTTP implements http.Handler.
func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	user, err := g.admit(r)
	var refused ErrRefused
	switch {
	case err == nil:
		ctx = rpc.WithUser(ctx, user)
	case errors.As(err, &refused):
		ctx = rpc.WithRefusal(ctx, kafkaproto.ErrClusterAuthorizationFailed.With("%s", refused))
	default:
		w.Header().Set("WWW-Authenticate", `Basic realm="StreamBus", charset="UTF-8"`)
		ctx = rpc.WithRefusal(ctx, kafkaproto.ErrSaslAuthenticationFailed.With("%w", err))
	}
	out := &patientWriter{w, http.NewResponseController(w)}
	defer func() { _ = out.control.SetWriteDeadline(time.Time{}) }() // the connection may have further requests
	if r.ContentLength > 0 && !isStream(r) {
		_ = out.control.SetReadDeadline(time.Now().Add(patience))
	}
	ctx = rpc.WithInterrupt(ctx, func() { _ = out.control.SetReadDeadline(time.Unix(1, 0)) })
	g.next.ServeHTTP(out, r.WithContext(ctx))
}

// isStream tells whether the client may send as slowly as it likes.
func isStream(r *http.Request) bool {
	kind := r.Header.Get("Content-Type")
	return strings.HasPrefix(kind, "application/grpc") || strings.HasPrefix(kind, "application/connect+") || kind == "application/x-ndjson"
}

// admit refuses what a page of another site may have sent: such a page can make a browser call any address, also by a name that it lets
// point there.
func (g *guard) admit(r *http.Request) (rpc.User, error) {
	if name := hostName(r.Host); !isAddress(name) && name != "localhost" && !strings.HasSuffix(name, ".localhost") && !g.knownHost(name) {
		g.refused("host")
		return rpc.User{}, ErrRefused("this listener is not called " + name + ": add the name to admin.hosts, or use an address")
	}
	if err := g.origins.Check(r); err != nil {
		g.refused("origin")
		return rpc.User{}, ErrRefused("a page of another site may change nothing here: " + err.Error())
	}
	return g.login(r)
}

func hostName(host string) string {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

func isAddress(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil
}

// patience is how long a client may take nothing of an answer, and how long the body of a request that is no stream may take to arrive. Then the
// connection is closed, so that it holds no records and no place.
var patience = time.Minute

// patientWriter gives each write its own time, because a stream may last for days.
type patientWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

// Write implements http.ResponseWriter.
func (w *patientWriter) Write(b []byte) (int, error) {
	_ = w.control.SetWriteDeadline(time.Now().Add(patience))
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *patientWriter) Flush() { _ = w.FlushError() }

// FlushError is what http.ResponseController looks for.
func (w *patientWriter) FlushError() error {
	_ = w.control.SetWriteDeadline(time.Now().Add(patience))
	return w.control.Flush()
}

// Unwrap is what http.ResponseController looks for.
func (w *patientWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
