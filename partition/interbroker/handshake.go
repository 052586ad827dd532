package interbroker

import (
	"errors"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/kafkaproto"
)

// versionRange is the range of versions that a node supports for one API.
type versionRange struct{ lowest, highest int16 }

const (
	handshakeVersion  = 3        // the version of ApiVersions, the first request on a connection
	maxHandshakeBytes = 64 << 10 // the size limit for responses during the handshake
)

// newHandshakeConn wraps nc without buffering, because the connection's reader continues where the handshake and
// authentication end.
func newHandshakeConn(nc net.Conn, clientID string) *rawconn.Conn {
	return rawconn.New(nc, nc, rawconn.Options{ClientID: clientID, MaxResponseBytes: maxHandshakeBytes})
}

// handshake queries the API versions that a node supports. A node that does not know handshakeVersion responds with
// version 0 and UNSUPPORTED_VERSION (KIP-511), and the request is repeated with version 0.
func handshake(raw *rawconn.Conn) (map[int16]versionRange, error) {
	for version := int16(handshakeVersion); ; version = 0 {
		resp, err := requestVersions(raw, version)
		if err != nil {
			return nil, err
		}
		switch {
		case resp.ErrorCode == 0:
			return rangesOf(resp), nil
		case resp.ErrorCode == kafkaproto.ErrUnsupportedVersion.Num && version > 0:
		default:
			return nil, withCause(ErrProtocol, kafkaproto.ErrorForCode(resp.ErrorCode))
		}
	}
}

func rangesOf(resp *kmsg.ApiVersionsResponse) map[int16]versionRange {
	out := make(map[int16]versionRange, len(resp.ApiKeys))
	for _, k := range resp.ApiKeys {
		out[k.ApiKey] = versionRange{k.MinVersion, k.MaxVersion}
	}
	return out
}

func requestVersions(raw *rawconn.Conn, version int16) (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.SetVersion(version)
	req.ClientSoftwareName, req.ClientSoftwareVersion = "streambus", "peer"
	resp := kmsg.NewPtrApiVersionsResponse()
	return resp, roundTrip(raw, req, resp)
}

// roundTrip sends a request on a connection that is not in the pool yet.
func roundTrip(raw *rawconn.Conn, req kmsg.Request, resp kmsg.Response) error {
	err := raw.RoundTrip(req, resp)
	if _, malformed := errors.AsType[*rawconn.ProtocolError](err); malformed {
		return withCause(ErrProtocol, err)
	}
	return err
}

// chooseVersion sets a request's version to the highest that both sides support. It returns false if
// the node supports no suitable version.
func (c *conn) chooseVersion(req kmsg.Request) bool {
	supported, ok := c.versions[req.Key()]
	if !ok {
		return false
	}
	version := min(supported.highest, req.MaxVersion())
	if version < supported.lowest || version < 0 {
		return false
	}
	req.SetVersion(version)
	return true
}

// taggedHeader reports whether the response header has tagged fields (header version 1). An ApiVersions response never
// has them (KIP-511).
func taggedHeader(req kmsg.Request) bool {
	if req.Key() == int16(kmsg.ApiVersions) {
		return false
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	return resp.IsFlexible()
}
