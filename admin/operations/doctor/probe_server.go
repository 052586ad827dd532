package doctor

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
)

// target is an IP address and port, with the host name that resolved to it.
type target struct {
	host string
	addr netip.Addr
	port int
}

// expected is the broker that should be found at an advertised address.
type expected struct {
	cluster string
	node    int32
	led     []Partition // partitions that it leads
	known   bool        // it is known to confirm its identity before authentication, so no other requests are sent
}

// session is the state of one probeServer call, which may open several connections to the same target.
type session struct {
	*prober
	ctx           context.Context
	target        target
	encrypted     bool   // the server uses TLS
	certRequested bool   // the server requested a client certificate
	unsuitable    string // why the client certificate was not sent
}

// open connects again, with TLS if that was found to be needed. The connection ends with the context.
func (s *session) open() (*conn, error) {
	raw, err := s.connect(s.ctx, s.target.addr, s.target.port)
	if err != nil {
		return nil, wireError(err)
	}
	context.AfterFunc(s.ctx, func() { raw.Close() })
	if s.encrypted {
		secured, err := s.handshakeTLS(raw)
		if err != nil {
			raw.Close()
			return nil, err
		}
		return newConn(secured, s.timeout), nil
	}
	return newConn(raw, s.timeout), nil
}

// probeServer identifies the server at a target. For a broker, it collects the API versions and cluster metadata and, if want is not nil,
// verifies the broker's identity.
func (p *prober) probeServer(ctx context.Context, at target, want *expected) *Answer {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &session{prober: p, ctx: ctx, target: at}
	a := &Answer{From: at.addr, Client: p.client}
	c := s.detectProtocol(a)
	if c == nil {
		return a
	}
	defer c.Close()
	a.Kind = Broker
	if a.Versions.Code != 0 {
		return a
	}
	if want != nil && want.known {
		s.verifyUnauthenticated(a, want)
		return a
	}
	if _, ok := a.Versions.best(keyMetadata, 127); !ok {
		return a
	}
	if s.login != nil && a.maySendCredentials(p.now()) {
		if c = s.logIn(a, c); c == nil {
			return a
		}
		defer c.Close()
	}
	err := c.fetchMetadata(a)
	if err != nil {
		s.diagnoseMetadataFailure(a, err)
		return a
	}
	if want != nil {
		c.identify(a, want)
		c.describeImported(a)
		return a
	}
	c.probeServices(a)
	return a
}

// detectProtocol tries ApiVersions with and without TLS, and in version 0. If every attempt fails, it records the kind of server in a and
// returns nil.
func (s *session) detectProtocol(a *Answer) *conn {
	if s.client.TLS {
		if c := s.detectTLS(a); c != nil || a.TLS != nil {
			return c
		}
	}
	c, err := s.versions(a, newestVersions)
	if err == nil {
		return c
	}
	firstErr := err
	if isNoResponse(err) && s.ctx.Err() == nil {
		if c, err := s.versions(a, 0); err == nil {
			a.OnlyOld = true
			return c
		}
	}
	if !s.client.TLS && (isNoResponse(firstErr) || bytes.HasPrefix(a.First, []byte{0x15, 3})) { // 0x15 3 starts a TLS alert
		if c := s.detectTLS(a); c != nil || a.TLS != nil {
			return c
		}
	}
	if isNoResponse(firstErr) && s.speaksHTTP() || bytes.HasPrefix(a.First, []byte("HTTP/")) {
		a.Kind = HTTP
		return nil
	}
	a.Kind = kindOf(firstErr)
	return nil
}

func kindOf(err error) Kind {
	switch {
	case errors.Is(err, errTimeout):
		return Silent
	case errors.Is(err, errClosed):
		return Closes
	}
	return Stranger
}

// isNoResponse reports whether the connection closed or timed out without a response, so that another protocol is worth trying.
func isNoResponse(err error) bool { return errors.Is(err, errClosed) || errors.Is(err, errTimeout) }

const (
	keyListOffsets     = 2
	keyMetadata        = 3
	keyFindCoordinator = 10
	keySASLHandshake   = 17
	keyVersions        = 18
	keyDescribeConfigs = 32
	keyDescribeLogDirs = 35
	keyAuthenticate    = 36
	keyDescribeQuorum  = 55
	keyDescribeCluster = 60
	newestVersions     = 5
)

// versions sends ApiVersions on a new connection, which it returns.
func (s *session) versions(a *Answer, version int16) (*conn, error) {
	c, err := s.open()
	if err != nil {
		return nil, err
	}
	a.Versions, err = c.negotiate(version)
	if err != nil {
		if len(c.first) > 0 {
			a.First = c.first
		}
		c.Close()
		return nil, err
	}
	return c, nil
}

// negotiate sends ApiVersions in the given version and, if that is unsupported, in the newest supported one (KIP-511).
func (c *conn) negotiate(version int16) (*Versions, error) {
	resp, err := c.apiVersions(version, nil)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode == codeUnsupportedVersion && version > 0 {
		next, ok := collect(resp).best(keyVersions, version-1)
		if !ok {
			next = 0
		}
		if resp, err = c.apiVersions(next, nil); err != nil {
			return nil, err
		}
	}
	return collect(resp), nil
}

const (
	codeUnsupportedVersion = 35
	codeNotLeader          = 6
	codeInvalidRequest     = 42
	codeNotAuthorized      = 31 // CLUSTER_AUTHORIZATION_FAILED
	codeRebootstrap        = 129
)

// apiVersions sends one request. From version 5 (KIP-1242), it can carry the expected cluster and node IDs.
func (c *conn) apiVersions(version int16, want *expected) (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = version, "streambus-doctor", "1"
	if want != nil {
		req.ClusterID, req.NodeID = &want.cluster, want.node
	}
	body, err := c.roundTrip(req)
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.Version = version
	if rawconn.Decode(resp, body) != nil {
		return nil, errNotKafka
	}
	return resp, nil
}

func collect(resp *kmsg.ApiVersionsResponse) *Versions {
	v := &Versions{Asked: resp.Version, Code: resp.ErrorCode, Ranges: map[int16]Range{}, Finalized: map[string]int16{}}
	for _, k := range resp.ApiKeys {
		v.Ranges[k.ApiKey] = Range{k.MinVersion, k.MaxVersion}
	}
	for _, f := range resp.FinalizedFeatures {
		v.Finalized[f.Name] = f.MaxVersionLevel
	}
	return v
}

// speaksHTTP reports whether the server responds to an HTTP HEAD request.
func (s *session) speaksHTTP() bool {
	c, err := s.open()
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(s.timeout))
	if _, err := io.WriteString(c, "HEAD / HTTP/1.0\r\n\r\n"); err != nil {
		return false
	}
	head := make([]byte, 5)
	n, _ := io.ReadFull(c, head)
	return string(head[:n]) == "HTTP/"
}

// diagnoseMetadataFailure distinguishes a broker that requires authentication from one that is failing.
func (s *session) diagnoseMetadataFailure(a *Answer, err error) {
	a.Failure = err.Error()
	if !isNoResponse(err) || a.SASL != nil {
		return
	}
	c, err := s.open()
	if err != nil {
		return
	}
	defer c.Close()
	req, resp := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLHandshakeResponse()
	req.Version, req.Mechanism = 1, "NONE-JUST-ASKING"
	// A listener without SASL returns ILLEGAL_SASL_STATE and no mechanisms.
	if err := c.request(req, resp); err == nil && len(resp.SupportedMechanisms) > 0 {
		a.SASL = &SASL{State: Wanted, Mechanisms: resp.SupportedMechanisms}
	}
}
