package peer

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/rawconn"
	"github.com/streambus/streambus/kafkaproto"
)

// login logs in on a new connection, if the pool has a Login. versions are what the node serves.
func (p *Pool) login(raw *rawconn.Conn, versions map[int16]versionRange) error {
	l := p.o.Login
	if l == nil {
		return nil
	}
	if versions[int16(kmsg.SASLHandshake)].highest < 1 { // a node of an earlier release
		return unlessOptional(l, withCause(ErrLogin, ErrVersion))
	}
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, l.Mechanism
	var res kmsg.SASLHandshakeResponse
	if err := roundTrip(raw, hello, &res); err != nil {
		return err
	}
	if res.ErrorCode != 0 {
		return unlessOptional(l, withCause(ErrLogin, kafkaproto.ErrorForCode(res.ErrorCode)))
	}
	err := l.Exchange(func(message []byte) ([]byte, error) {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version, req.SASLAuthBytes = 1, message
		var res kmsg.SASLAuthenticateResponse
		if err := roundTrip(raw, req, &res); err != nil {
			return nil, err
		}
		if res.ErrorCode != 0 {
			return nil, kafkaproto.ErrorForCode(res.ErrorCode)
		}
		return res.SASLAuthBytes, nil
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
