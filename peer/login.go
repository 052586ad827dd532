package peer

import (
	"bytes"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// login logs in on a new connection, if the pool has a Login. versions are what the node serves.
func (p *Pool) login(nc net.Conn, versions map[int16]versionRange) error {
	l := p.o.Login
	if l == nil {
		return nil
	}
	if versions[int16(kmsg.SASLHandshake)].highest < 1 { // a node of an earlier release
		return unlessOptional(l, withCause(ErrLogin, ErrVersion))
	}
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Version, hello.Mechanism = 1, l.Mechanism
	var answer kmsg.SASLHandshakeResponse
	if err := p.ask(nc, hello, &answer); err != nil {
		return err
	}
	if answer.ErrorCode != 0 {
		return unlessOptional(l, withCause(ErrLogin, kafkaproto.ErrorForCode(answer.ErrorCode)))
	}
	err := l.Exchange(func(message []byte) ([]byte, error) {
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.Version, req.SASLAuthBytes = 1, message
		var answer kmsg.SASLAuthenticateResponse
		if err := p.ask(nc, req, &answer); err != nil {
			return nil, err
		}
		if answer.ErrorCode != 0 {
			return nil, kafkaproto.ErrorForCode(answer.ErrorCode)
		}
		return answer.SASLAuthBytes, nil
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

// ask sends a request on a connection that nobody else uses yet, and reads the answer.
func (p *Pool) ask(nc net.Conn, req kmsg.Request, answer kmsg.Response) error {
	const id = 1
	if _, err := nc.Write(p.formatter.AppendRequest(nil, req, id)); err != nil {
		return err
	}
	frame, err := readFrame(nc, maxHandshakeBytes)
	if err != nil {
		return err
	}
	defer frame.Release()
	if frame.correlationID() != id || !frame.parseHeader(taggedHeader(req)) {
		return ErrProtocol
	}
	answer.SetVersion(req.GetVersion())
	if err := answer.ReadFrom(bytes.Clone(frame.Body())); err != nil { // byte fields point into it
		return withCause(ErrProtocol, err)
	}
	return nil
}
