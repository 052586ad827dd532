package peer

import (
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/rawconn"
	"github.com/streambus/streambus/kafkaproto"
)

// versionRange is the range of versions of one API that a node serves.
type versionRange struct{ lowest, highest int16 }

const (
	handshakeVersion  = 3        // of ApiVersions, the first request on a connection
	maxHandshakeBytes = 64 << 10 // of its answer
)

// newHandshakeConn does not buffer, because the pool's reader continues where the handshake and the login end.
func newHandshakeConn(nc net.Conn, clientID string) *rawconn.Conn {
	return rawconn.New(nc, nc, rawconn.Options{ClientID: clientID, MaxResponseBytes: maxHandshakeBytes})
}

// handshake asks a node which versions of each API it serves. A node that does not know handshakeVersion answers with version 0 and
// UNSUPPORTED_VERSION (KIP-511), and is asked again with version 0.
func handshake(raw *rawconn.Conn) (map[int16]versionRange, error) {
	for version := int16(handshakeVersion); ; version = 0 {
		res, err := requestVersions(raw, version)
		if err != nil {
			return nil, err
		}
		switch {
		case res.ErrorCode == 0:
			return rangesOf(res), nil
		case res.ErrorCode == kafkaproto.ErrUnsupportedVersion.Num && version > 0:
		default:
			return nil, withCause(ErrProtocol, kafkaproto.ErrorForCode(res.ErrorCode))
		}
	}
}

func rangesOf(res *kmsg.ApiVersionsResponse) map[int16]versionRange {
	out := make(map[int16]versionRange, len(res.ApiKeys))
	for _, k := range res.ApiKeys {
		out[k.ApiKey] = versionRange{k.MinVersion, k.MaxVersion}
	}
	return out
}

func requestVersions(raw *rawconn.Conn, version int16) (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.SetVersion(version)
	req.ClientSoftwareName, req.ClientSoftwareVersion = "streambus", "peer"
	res := kmsg.NewPtrApiVersionsResponse()
	return res, roundTrip(raw, req, res)
}

// roundTrip sends a request on a connection that is not in the pool yet.
func roundTrip(raw *rawconn.Conn, req kmsg.Request, res kmsg.Response) error {
	err := raw.RoundTrip(req, res)
	if _, malformed := errors.AsType[*rawconn.ProtocolError](err); malformed {
		return withCause(ErrProtocol, err)
	}
	return err
}

// chooseVersion sets a request's version to the newest that both sides know. A raw request keeps its version. It returns false if the
// node serves no such version.
func (c *conn) chooseVersion(req kmsg.Request) bool {
	serves, ok := c.versions[req.Key()]
	if !ok {
		return false
	}
	if r, raw := req.(*rawRequest); raw {
		return serves.lowest <= r.GetVersion() && r.GetVersion() <= serves.highest
	}
	version := min(serves.highest, req.MaxVersion())
	if version < serves.lowest || version < 0 {
		return false
	}
	req.SetVersion(version)
	return true
}

// rawRequest is a request whose body its caller has encoded.
type rawRequest struct {
	kmsg.Request
	body []byte
}

// newRawRequest returns nil if kmsg does not know the API key or the version: then the format of the headers is not known either.
func newRawRequest(key, version int16, body []byte) *rawRequest {
	req := kmsg.RequestForKey(key)
	if req == nil || version < 0 || version > req.MaxVersion() {
		return nil
	}
	req.SetVersion(version)
	return &rawRequest{Request: req, body: body}
}

// AppendTo appends the body.
func (r *rawRequest) AppendTo(dst []byte) []byte { return append(dst, r.body...) }

// taggedHeader returns true if the answer's header has tagged fields (header version 1). That of ApiVersions never has them (KIP-511).
func taggedHeader(req kmsg.Request) bool {
	if req.Key() == int16(kmsg.ApiVersions) {
		return false
	}
	res := req.ResponseKind()
	res.SetVersion(req.GetVersion())
	return res.IsFlexible()
}
