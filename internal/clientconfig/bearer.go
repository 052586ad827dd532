package clientconfig

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

// Bearer returns the mechanism OAUTHBEARER. Unlike franz-go's, it acknowledges the challenge for an invalid token (RFC 7628, section
// 3.2.3). Only then does a broker log the reason, and respond with SASL_AUTHENTICATION_FAILED.
func Bearer(token func(context.Context) (oauth.Auth, error)) sasl.Mechanism {
	return bearer{oauth.Oauth(token)}
}

type bearer struct{ sasl.Mechanism }

// Authenticate implements sasl.Mechanism.
func (b bearer) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	_, message, err := b.Mechanism.Authenticate(ctx, host)
	return &bearerSession{}, message, err
}

type bearerSession struct{ rejection []byte }

// Challenge implements sasl.Session.
func (s *bearerSession) Challenge(challenge []byte) (done bool, response []byte, err error) {
	switch {
	case s.rejection != nil:
		return false, nil, fmt.Errorf("the broker rejected the token: %.300s", s.rejection)
	case len(challenge) == 0:
		return true, nil, nil
	}
	s.rejection = challenge
	return false, []byte{1}, nil
}
