package nodes

import (
	"strconv"
	"time"

	"github.com/streambus/streambus/security"
)

// MechanismName is the SASL mechanism by which brokers authenticate on each other's inter-broker listeners. No list of mechanisms shows it.
const MechanismName = "STREAMBUS-NODE"

// PrincipalType is the type of nodes' principals; the name is the node's id.
const PrincipalType = "Node"

// mechanism is the called node's side of a login.
type mechanism struct {
	secret *Secret
	node   int32
	called *Called // after the first message
}

// NewMechanism begins a login to this node.
func NewMechanism(secret *Secret, node int32) security.Mechanism {
	return &mechanism{secret: secret, node: node}
}

// Step is as security.Mechanism says.
func (m *mechanism) Step(_ time.Time, message []byte) ([]byte, *security.Login, error) {
	if m.called == nil {
		called, err := NewCalled(m.secret, m.node, nonce(), nil, message)
		if err != nil {
			return nil, nil, &security.LoginError{Reason: err.Error()}
		}
		m.called = called
		return called.First(), nil, nil
	}
	credential := usedSecret{m.secret, m.secret.private.Load()}
	node, answer, err := m.called.Check(message)
	if err != nil {
		return nil, nil, &security.LoginError{Reason: err.Error()}
	}
	return answer, &security.Login{Principal: security.Principal{Type: PrincipalType, Name: strconv.Itoa(int(node))}, Credential: credential}, nil
}

// usedSecret is the credential of a node's connection, which ends when the secret is revoked.
type usedSecret struct {
	secret  *Secret
	private *[nonceBytes]byte // at the time of the authentication
}

func (u usedSecret) Check(time.Time) error {
	if u.secret.private.Load() != u.private {
		return security.ErrCredentialRevoked
	}
	return nil
}

// LogIn is the calling node's side. send takes a message to the other node and returns its answer.
func LogIn(secret *Secret, node int32, send func([]byte) ([]byte, error)) error {
	caller := NewCaller(secret, node, nonce(), nil)
	message, err := send(caller.First())
	if err != nil {
		return err
	}
	proofs, err := caller.Prove(message)
	if err != nil {
		return err
	}
	if message, err = send(proofs); err != nil {
		return err
	}
	_, err = caller.Check(message)
	return err
}
