package nodes

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/sasl"
)

// noNode is the node ID of a client that has the cluster secret. Its principal is Node:-1.
const noNode = -1

// ClientMechanism logs in with the content of cluster.secret.file, which the function returns for each connection. Only the inter-broker
// listener accepts it. The client has all rights, and depends on no user or ACL.
type ClientMechanism func() ([]byte, error)

// Name implements sasl.Mechanism.
func (ClientMechanism) Name() string { return MechanismName }

// Authenticate implements sasl.Mechanism.
func (read ClientMechanism) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	text, err := read()
	if err != nil {
		return nil, nil, fmt.Errorf("cluster secret: %w", err)
	}
	secret, err := ParseSecret(text)
	if err != nil {
		return nil, nil, fmt.Errorf("cluster secret: %w", err)
	}
	caller := NewCaller(secret, noNode, nonce(), nil)
	return &secretSession{caller: caller}, caller.First(), nil
}

type secretSession struct {
	caller *Caller
	proved bool
}

// Challenge implements sasl.Session.
func (s *secretSession) Challenge(message []byte) (done bool, response []byte, err error) {
	if s.proved {
		_, err = s.caller.Check(message)
		return true, nil, err
	}
	s.proved = true
	response, err = s.caller.Prove(message)
	return false, response, err
}
