package interbroker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/kafkaproto"
)

// authenticate runs SASL authentication on a new connection, if Options.Login is set. versions are the API versions
// that the node supports.
func (p *Pool) authenticate(raw *rawconn.Conn, versions map[int16]versionRange) error {
	l := p.o.Login
	if l == nil {
		return nil
	}
	if versions[int16(kmsg.SASLHandshake)].highest < 1 { // the node runs an earlier release
		return unlessOptional(l, withCause(ErrLogin, ErrVersion))
	}
	handshakeReq := kmsg.NewPtrSASLHandshakeRequest()
	handshakeReq.Version, handshakeReq.Mechanism = 1, l.Mechanism
	var resp kmsg.SASLHandshakeResponse
	if err := roundTrip(raw, handshakeReq, &resp); err != nil {
		return err
	}
	if resp.ErrorCode != 0 {
		return unlessOptional(l, withCause(ErrLogin, kafkaproto.ErrorForCode(resp.ErrorCode)))
	}
	err := l.Exchange(func(message []byte) ([]byte, error) {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version, req.SASLAuthBytes = 1, message
		var resp kmsg.SASLAuthenticateResponse
		if err := roundTrip(raw, req, &resp); err != nil {
			return nil, err
		}
		if resp.ErrorCode != 0 {
			return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
		}
		return resp.SASLAuthBytes, nil
	})
	if err != nil {
		return withCause(ErrLogin, err)
	}
	return nil
}

func unlessOptional(l *Login, err error) error {
	if l.Optional {
		return nil
	}
	return err
}
